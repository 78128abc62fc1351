//! The differences between services with the API of S3, which the endpoint's domain selects.

const MIB: usize = 1 << 20;
/// S3 accepts this many parts. Each but the last must have between 5 MiB and 5 GiB.
const PARTS_MAX: usize = 10_000;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Service {
    Standard,
    /// Google Cloud Storage, which applies `If-None-Match` only to reads.
    Google,
    /// Cloudflare R2, where all parts but the last must have the same size.
    Cloudflare,
    /// Alibaba OSS or Tencent COS, which need the bucket's name in the host name.
    VirtualHostsOnly,
}

impl Service {
    pub(super) fn of(host: &str) -> Self {
        let known = [
            (".storage.googleapis.com", Self::Google),
            (".r2.cloudflarestorage.com", Self::Cloudflare),
            (".aliyuncs.com", Self::VirtualHostsOnly),
            (".myqcloud.com", Self::VirtualHostsOnly),
        ];
        let host = format!(".{host}");
        let found = known.into_iter().find(|it| host.ends_with(it.0));
        found.map_or(Self::Standard, |it| it.1)
    }

    /// Returns the size of the part that follows `count` others, or `None` if there are too many.
    pub(super) const fn part_len(self, count: usize) -> Option<usize> {
        match self {
            _ if count >= PARTS_MAX => None,
            Self::Cloudflare => Some(32 * MIB),
            _ if count < PARTS_MAX / 2 => Some(8 * MIB),
            _ => Some(256 * MIB),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn domain_selects_the_service() {
        for (host, service) in [
            ("storage.googleapis.com", Service::Google),
            ("oss-eu-west-1.aliyuncs.com", Service::VirtualHostsOnly),
            ("notaliyuncs.com", Service::Standard),
        ] {
            assert_eq!(Service::of(host), service);
        }
    }

    #[test]
    fn parts_hold_the_documented_size_and_are_equal_for_r2() {
        let parts =
            |host| Vec::from_iter((0..=PARTS_MAX).map_while(|it| Service::of(host).part_len(it)));
        let (equal, growing) = (parts("id.eu.r2.cloudflarestorage.com"), parts("localhost"));
        assert!(equal.iter().all(|it| *it == equal[0]));
        assert_eq!(
            [equal, growing].map(|it| it.iter().sum::<usize>() >> 30),
            [312, 1289]
        );
    }
}
