//! The cluster ID, and the file that binds a node to it.

use core::fmt;

use shoal_slots::NodeId;

/// The first line of the file, which names its format.
const HEADER: &str = "shoal-cluster-id 1\n";
/// The second line of the file of a node without a cluster ID.
const UNBOUND: &str = "none";

/// The random name of one cluster. Displays as 32 hexadecimal digits.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct ClusterId(u128);

impl ClusterId {
    /// Creates an ID from random bits.
    #[must_use]
    pub const fn new(bits: u128) -> Self {
        Self(bits)
    }

    /// Parses exactly 32 lowercase hexadecimal digits.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let id = Self(u128::from_str_radix(text, 16).ok()?);
        (id.to_string() == text).then_some(id)
    }
}

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

/// The content of `nodes.conf.cluster-id`. The default belongs to a node without that file.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
pub struct Identity(pub(super) Option<Binding>);

/// A node's promise to belong to one cluster only.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(super) struct Binding {
    pub(super) cluster: ClusterId,
    /// The node ID that has reached `stage`. Under any other ID, the stage is [`Stage::Left`].
    pub(super) node: NodeId,
    pub(super) stage: Stage,
}

#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(super) enum Stage {
    /// The node has chosen the ID, and is the only one that may appoint the first voters.
    Founder,
    /// The node has accepted the ID from the first founder.
    Cofounder,
    /// The node has found the cluster, and may meet its members.
    Joining,
    /// The node has seen the ID in the register.
    Member,
    /// The node has been reset, or has lost its nodes.conf.
    Left,
}

impl Stage {
    const NAMES: [(Self, &str); 5] = [
        (Self::Founder, "founder"),
        (Self::Cofounder, "cofounder"),
        (Self::Joining, "joining"),
        (Self::Member, "member"),
        (Self::Left, "left"),
    ];

    pub(super) const fn is_founding(self) -> bool {
        matches!(self, Self::Founder | Self::Cofounder)
    }
}

impl Identity {
    /// Returns the cluster ID, if the node has one.
    #[must_use]
    pub fn cluster(&self) -> Option<ClusterId> {
        self.0.map(|it| it.cluster)
    }

    /// Returns the content of the file.
    #[must_use]
    pub fn encode(&self) -> String {
        let Some(binding) = self.0 else {
            return format!("{HEADER}{UNBOUND}\n");
        };
        let name = Stage::NAMES.iter().find(|it| it.0 == binding.stage);
        let (_, stage) = name.expect("every stage has a name");
        format!("{HEADER}{} {} {stage}\n", binding.cluster, binding.node)
    }

    /// Parses the content of the file.
    ///
    /// # Errors
    /// Fails unless [`Self::encode`] can have produced `content`.
    pub fn decode(content: &[u8]) -> Result<Self, InvalidIdentity> {
        let text = str::from_utf8(content).ok();
        let line = text.and_then(|it| it.strip_prefix(HEADER)?.strip_suffix('\n'));
        match line.ok_or(InvalidIdentity)? {
            UNBOUND => Ok(Self(None)),
            line => Ok(Self(Some(Binding::parse(line).ok_or(InvalidIdentity)?))),
        }
    }
}

impl Binding {
    fn parse(line: &str) -> Option<Self> {
        let (cluster, rest) = line.split_once(' ')?;
        let (node, stage) = rest.split_once(' ')?;
        Some(Self {
            cluster: ClusterId::parse(cluster)?,
            node: NodeId::parse(node.as_bytes()).ok()?,
            stage: Stage::NAMES.iter().find(|it| it.1 == stage)?.0,
        })
    }
}

/// The error of [`Identity::decode`].
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct InvalidIdentity;

impl fmt::Display for InvalidIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the file is damaged, or a later release has written it")
    }
}

impl core::error::Error for InvalidIdentity {}
