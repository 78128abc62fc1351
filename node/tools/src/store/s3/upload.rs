//! Writes an object of unknown size: in one request if it is small, and otherwise in parts.

use std::io;
use std::mem::take;
use std::sync::Arc;

use rusty_s3::Method;
use tokio::task::spawn_blocking;

use super::client::Client;
use super::response::Response;
use super::xml;

pub(crate) struct Upload {
    client: Arc<Client>,
    key: String,
    part: Vec<u8>,
    /// The number of bytes so far.
    len: u64,
    /// The ID of the multipart upload, from its first part until it is complete.
    id: Option<String>,
    /// The XML element of each uploaded part.
    parts: Vec<String>,
}

impl Upload {
    pub(super) const fn new(client: Arc<Client>, key: String) -> Self {
        Self {
            client,
            key,
            part: Vec::new(),
            len: 0,
            id: None,
            parts: Vec::new(),
        }
    }

    pub(crate) async fn write(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        self.len += bytes.len() as u64;
        loop {
            let len = self.client.service.part_len(self.parts.len());
            let len = len.ok_or(io::ErrorKind::FileTooLarge)?;
            let (head, rest) = bytes.split_at(bytes.len().min(len - self.part.len()));
            self.part.extend_from_slice(head);
            if rest.is_empty() {
                return Ok(());
            }
            self.send_part().await?;
            bytes = rest;
        }
    }

    pub(crate) async fn finish(mut self) -> io::Result<()> {
        if self.id.is_none() {
            let body = take(&mut self.part);
            return self.send(Method::Put, None, body).await.map(drop);
        }
        self.send_part().await?;
        let parts = self.parts.concat();
        let body = format!("<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>");
        // After a lost reply, the repeated request finds no upload.
        if let Err(error) = self.send(Method::Post, None, body.into()).await
            && self.stored_len().await != Some(self.len)
        {
            return Err(error);
        }
        self.id = None;
        Ok(())
    }

    /// Returns the size of the object, if it exists. No other run uses its name.
    async fn stored_len(&self) -> Option<u64> {
        let (client, key) = (self.client.clone(), self.key.clone());
        let sent = spawn_blocking(move || client.send(Method::Head, &key, &[], &[], &[])).await;
        let response = sent.ok()?.ok()?;
        response
            .headers()
            .get("content-length")?
            .to_str()
            .ok()?
            .parse()
            .ok()
    }

    async fn send_part(&mut self) -> io::Result<()> {
        if self.id.is_none() {
            let parameter = Some(("uploads", String::new()));
            let response = self.send(Method::Post, parameter, Vec::new()).await?;
            let document = xml::parse(response.body())?;
            self.id = Some(xml::text(document.root_element(), "UploadId")?.into());
        }
        let (number, body) = (self.parts.len() + 1, take(&mut self.part));
        let parameter = Some(("partNumber", number.to_string()));
        let response = self.send(Method::Put, parameter, body).await?;
        let tag = response
            .headers()
            .get("etag")
            .and_then(|it| it.to_str().ok());
        let tag = tag.ok_or_else(|| xml::missing("ETag"))?;
        let part = format!("<Part><PartNumber>{number}</PartNumber><ETag>{tag}</ETag></Part>");
        self.parts.push(part);
        Ok(())
    }

    /// Sends a request whose query has `parameter` and the upload's ID.
    async fn send(
        &self,
        method: Method,
        parameter: Option<(&'static str, String)>,
        body: Vec<u8>,
    ) -> io::Result<Response> {
        let (client, key) = (self.client.clone(), self.key.clone());
        let query = [parameter, self.id.clone().map(|id| ("uploadId", id))];
        let send = move || {
            let query = query
                .iter()
                .flatten()
                .map(|(name, value)| (*name, &**value));
            client.send(method, &key, &Vec::from_iter(query), &[], &body)
        };
        spawn_blocking(send).await?
    }
}

impl Drop for Upload {
    /// Aborts an incomplete upload, whose parts S3 would otherwise keep and bill.
    fn drop(&mut self) {
        if let Some(id) = &self.id {
            let _ = (self.client).send(Method::Delete, &self.key, &[("uploadId", id)], &[], &[]);
        }
    }
}
