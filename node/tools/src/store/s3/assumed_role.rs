//! Parses the response to `AssumeRoleWithWebIdentity`.

use std::io;

use super::xml;

/// Temporary credentials from the token service.
pub(super) struct AssumedRole {
    pub(super) id: String,
    pub(super) secret: String,
    pub(super) token: String,
    /// The time at which the credentials expire, in the format of RFC 3339.
    pub(super) expiration: String,
}

impl AssumedRole {
    pub(super) fn parse(body: &[u8]) -> io::Result<Self> {
        let document = xml::parse(body)?;
        let element = document
            .descendants()
            .find(|it| it.has_tag_name("Credentials"));
        let element = element.ok_or_else(|| xml::missing("Credentials"))?;
        let field = |name| xml::text(element, name).map(|it| it.trim().to_owned());
        Ok(Self {
            id: field("AccessKeyId")?,
            secret: field("SecretAccessKey")?,
            token: field("SessionToken")?,
            expiration: field("Expiration")?,
        })
    }
}
