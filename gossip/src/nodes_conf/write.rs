//! Formatting of nodes.conf in each dialect, and of `CLUSTER NODES` lines.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt::{self, Display};

use shoal_slots::Epoch;

use super::{AuxFields, NodeLine, NodesConf, OpenSlot, record_var};
use crate::client_info::ClientInfo;
use crate::wire::{Dialect, Name};

/// The output format of a node line.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum LineForm {
    /// The format of `CLUSTER NODES`, without auxiliary fields.
    ClusterNodes,
    /// The format of nodes.conf in the given dialect.
    File(Dialect),
}

/// Displays a node line without a trailing newline. Returned by [`NodeLine::display`].
#[derive(Clone, Copy, Debug)]
pub struct NodeLineText<'a> {
    node: &'a NodeLine,
    form: LineForm,
}

impl NodesConf {
    /// Formats the file in the given dialect.
    #[must_use]
    pub fn to_text(&self, dialect: Dialect) -> String {
        let vars = Vars {
            current_epoch: self.current_epoch,
            last_vote_epoch: self.last_vote_epoch,
            has_foreign_data: self.has_foreign_data,
        };
        let mut file = Writer::new(LineForm::File(dialect), self.nodes.len());
        for node in &self.nodes {
            file.line(node, None, runs_of(node));
        }
        file.into_text() + &vars.to_line(None)
    }
}

/// The `vars` line that follows the node lines.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Vars {
    pub(crate) current_epoch: Epoch,
    pub(crate) last_vote_epoch: Epoch,
    pub(crate) has_foreign_data: bool,
}

impl Vars {
    /// Returns the line, including the newline. `record` is the state of the cluster record.
    pub(crate) fn to_line(self, record: Option<&[u8]>) -> String {
        let (current, last_vote) = (self.current_epoch, self.last_vote_epoch);
        let mut line = format!("vars currentEpoch {current} lastVoteEpoch {last_vote}");
        if self.has_foreign_data {
            line.push_str(" foreignData 1");
        }
        if let Some(state) = record {
            record_var::write(state, &mut line);
        }
        line + "\n"
    }
}

impl Display for NodesConf {
    /// Formats the file in the Valkey 8 dialect, which includes all fields.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.to_text(Dialect::Valkey8))
    }
}

impl NodeLine {
    /// Returns an object that displays the line in the given format.
    #[must_use]
    pub const fn display(&self, form: LineForm) -> NodeLineText<'_> {
        NodeLineText { node: self, form }
    }
}

impl Display for NodeLineText<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut writer = Writer::new(self.form, 1);
        writer.line(self.node, None, runs_of(self.node));
        f.write_str(writer.into_text().trim_end_matches('\n'))
    }
}

fn runs_of(node: &NodeLine) -> impl Iterator<Item = (u16, u16)> {
    let ranges = node.slots.ranges();
    ranges.map(|range| (range.start().get(), range.end().get()))
}

/// Formats node lines by appending bytes directly. In a large cluster, formatting with `core::fmt`
/// would take longer than writing the file to disk.
pub(crate) struct Writer {
    form: LineForm,
    text: Vec<u8>,
}

impl Writer {
    pub(crate) fn new(form: LineForm, lines: usize) -> Self {
        let text = Vec::with_capacity(lines * 200 + 64);
        Self { form, text }
    }

    /// Appends the line of a node. Its slots are taken from `runs`, which yields inclusive slot
    /// ranges, instead of from `node.slots`. `client` supplies the fields that [`NodeLine`] lacks.
    pub(crate) fn line(
        &mut self,
        node: &NodeLine,
        client: Option<&ClientInfo>,
        runs: impl Iterator<Item = (u16, u16)>,
    ) {
        self.token("", node.id.as_bytes());
        self.token(" ", node.ip.as_str());
        self.number(":", node.port);
        self.number("@", node.cport);
        self.names(node, client);
        let mut flags = node.flags.names();
        self.token(" ", flags.next().unwrap_or("noflags"));
        flags.for_each(|flag| self.token(",", flag));
        match &node.primary {
            Some(primary) => self.token(" ", primary.as_bytes()),
            None => self.token(" ", "-"),
        }
        self.number(" ", node.ping_sent.0);
        self.number(" ", node.pong_received.0);
        self.number(" ", node.config_epoch.0);
        if node.connected {
            self.token(" ", "connected")
        } else {
            self.token(" ", "disconnected")
        }
        for (first, last) in runs {
            self.number(" ", first);
            if last != first {
                self.number("-", last);
            }
        }
        for open in &node.marks {
            self.number(" [", open.slot().get());
            match open {
                OpenSlot::Migrating { to, .. } => self.token("->-", to.as_bytes()),
                OpenSlot::Importing { from, .. } => self.token("-<-", from.as_bytes()),
            }
            self.text.push(b']');
        }
        self.text.push(b'\n');
    }

    pub(crate) fn only_line(
        &mut self,
        node: &NodeLine,
        client: &ClientInfo,
        runs: impl Iterator<Item = (u16, u16)>,
    ) -> &str {
        self.text.clear();
        self.line(node, Some(client), runs);
        // Only UTF-8 was written, so the conversion cannot fail.
        core::str::from_utf8(&self.text).unwrap_or_default()
    }

    fn into_text(self) -> String {
        let text = String::from_utf8(self.text);
        // Only UTF-8 was written, so the lossy fallback is never used.
        text.unwrap_or_else(|error| String::from_utf8_lossy(error.as_bytes()).into_owned())
    }

    /// Writes `,hostname` and the auxiliary fields. If the hostname is empty, its comma is written
    /// only when auxiliary fields follow.
    fn names(&mut self, node: &NodeLine, client: Option<&ClientInfo>) {
        let start = self.text.len();
        self.token(",", node.hostname.as_ref().map_or("", Name::as_str));
        if let LineForm::File(dialect) = self.form
            && dialect.writes_aux_fields()
        {
            if let Some(client) = client {
                self.client_fields(client);
            }
            self.fields(&node.aux, client.is_some() || dialect >= Dialect::Valkey8);
        }
        if self.text.len() == start + 1 {
            self.text.pop();
        }
    }

    /// Writes the fields of `client` that are set, in the same order as Valkey. The IP addresses
    /// follow them, as part of [`AuxFields`].
    fn client_fields(&mut self, client: &ClientInfo) {
        // Omit a zone that would make the file unparsable. After a restart, the zone is received
        // again in that node's next heartbeat.
        if !client.availability_zone.is_empty() && client.has_valid_zone() {
            self.token(",availability-zone=", &client.availability_zone);
        }
        for (field, port) in [
            (",client-tls-port=", client.tls_port),
            (",client-tcp-port=", client.port),
        ] {
            if port != 0 {
                self.number(field, port);
            }
        }
    }

    fn fields(&mut self, aux: &AuxFields, with_client_ips: bool) {
        for (field, name) in [
            (",client-ipv6=", &aux.client_ipv6),
            (",client-ipv4=", &aux.client_ipv4),
        ] {
            if let Some(name) = name.as_ref().filter(|_| with_client_ips) {
                self.token(field, name.as_str());
            }
        }
        for (field, port) in [(",tls-port=", aux.tls_port), (",tcp-port=", aux.tcp_port)] {
            if let Some(port) = port {
                self.number(field, port);
            }
        }
        // Omit a nodename that would not parse. The node sends it again in its next heartbeat.
        let nodename = aux.nodename.as_ref().map(Name::as_str);
        if let Some(name) = nodename.filter(|name| !name.is_empty() && is_valid_aux_value(name)) {
            self.token(",nodename=", name);
        }
        if let Some(shard) = &aux.shard_id {
            self.token(",shard-id=", shard.as_bytes());
        }
    }

    // Most arguments are string literals, so inlining makes their lengths compile-time constants.
    #[inline(always)]
    fn token(&mut self, before: &str, token: impl AsRef<[u8]>) {
        self.text.extend_from_slice(before.as_bytes());
        self.text.extend_from_slice(token.as_ref());
    }

    #[inline(always)]
    fn number(&mut self, before: &str, number: impl itoa::Integer) {
        self.token(before, itoa::Buffer::new().format(number));
    }
}

/// Returns whether both Shoal and Valkey can parse `value` in an auxiliary field. Valkey cannot
/// parse a value that contains `=`.
pub(crate) fn is_portable_aux_value(value: &str) -> bool {
    is_valid_aux_value(value) && !value.contains('=')
}

/// Returns whether `value` is valid in an auxiliary field: no separators or reserved characters.
pub(super) fn is_valid_aux_value(value: &str) -> bool {
    const FITS: [bool; 256] = {
        let mut fits = [true; 256];
        let mut byte = 0;
        while byte < 128 {
            fits[byte] = !matches!(byte as u8, 0..=b',' | b';' | b'<' | b'>'..=b'@' | b'[' | b']' | b'^' | b'{'..);
            byte += 1;
        }
        fits
    };
    value.bytes().all(|byte| FITS[usize::from(byte)])
}
