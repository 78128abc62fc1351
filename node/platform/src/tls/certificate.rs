//! Reads the serial number, the validity period and the names of X.509 certificates (RFC 5280, 4.1).

use std::time::{Duration, SystemTime};

use pkcs8::der::asn1::{AnyRef, GeneralizedTime, UtcTime};
use pkcs8::der::{Decode, Reader, SliceReader, Tag, Tagged};
use shoal_config::{Config, options};
use tokio_rustls::rustls::pki_types::CertificateDer;
use webpki::EndEntityCert;

/// The encoded object identifier 2.5.4.3 (`commonName`).
const COMMON_NAME: [u8; 3] = [0x55, 4, 3];

/// The certificates that a node has loaded.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub struct Certificates {
    /// The first certificate in `tls-cert-file`.
    pub server: Option<Certificate>,
    /// The first certificate in `tls-client-cert-file`.
    pub client: Option<Certificate>,
    /// The CA certificate that expires first.
    pub ca: Option<Certificate>,
}

/// The serial number and the validity period of a certificate.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Certificate {
    /// The serial number in uppercase hexadecimal, as `openssl x509 -serial` prints it.
    pub serial: String,
    /// The start of the validity period, as the time since the Unix epoch.
    pub not_before: Duration,
    /// The end of the validity period, as the time since the Unix epoch.
    pub not_after: Duration,
}

impl Certificate {
    /// Returns `None` if `der` is not a certificate.
    pub(super) fn parse(der: &[u8]) -> Option<Self> {
        let fields = elements(*elements(AnyRef::from_der(der).ok()?)?.first()?)?;
        // The version is optional, and is the only leading field with a context-specific tag.
        let has_version = fields.first()?.tag().is_context_specific();
        let [serial, _algorithm, _issuer, validity, ..] = fields.get(usize::from(has_version)..)?
        else {
            return None;
        };
        let [not_before, not_after] = elements(*validity)?.try_into().ok()?;
        let serial = match serial.value() {
            // DER adds a zero byte to keep a number positive.
            [0, rest @ ..] if !rest.is_empty() => rest,
            serial => serial,
        };
        Some(Self {
            serial: serial.iter().map(|byte| format!("{byte:02X}")).collect(),
            // The decoder rejects times before 1970.
            not_before: unix_time(not_before).unwrap_or_default(),
            not_after: unix_time(not_after)?,
        })
    }

    /// Fails with the reason if the current time is outside the validity period.
    pub(super) fn check_validity(&self) -> Result<(), &'static str> {
        match SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default() {
            now if now < self.not_before => Err("it is not valid yet"),
            now if now > self.not_after => Err("it has expired"),
            _ => Ok(()),
        }
    }
}

/// Returns the user names that a client's certificate has in the field that `tls-auth-clients-user`
/// selects: the first common name of the subject, or all URIs among its alternative names. The
/// caller must have verified the certificate.
#[must_use]
pub fn user_names(certificate: &CertificateDer<'_>, config: &Config) -> Vec<Vec<u8>> {
    let parse = || EndEntityCert::try_from(certificate).ok();
    let names = match config.read(options::TLS_AUTH_CLIENTS_USER) {
        "CN" => parse().and_then(|it| Some(vec![common_name(it.subject())?])),
        "URI" => parse().map(|it| it.valid_uri_names().map(Vec::from).collect()),
        _ => None,
    };
    names.unwrap_or_default()
}

/// Returns the first common name in `subject`, which is a series of sets of attributes.
fn common_name(subject: &[u8]) -> Option<Vec<u8>> {
    let sets = elements(AnyRef::new(Tag::Sequence, subject).ok()?)?;
    let mut attributes = sets.into_iter().filter_map(elements).flatten();
    attributes.find_map(|attribute| {
        let [kind, name] = elements(attribute)?.try_into().ok()?;
        (kind.value() == COMMON_NAME).then(|| name.value().to_vec())
    })
}

/// Splits a DER sequence into its elements.
fn elements(sequence: AnyRef<'_>) -> Option<Vec<AnyRef<'_>>> {
    let (mut reader, mut elements) = (SliceReader::new(sequence.value()).ok()?, Vec::new());
    while !reader.is_finished() {
        elements.push(reader.decode().ok()?);
    }
    Some(elements)
}

fn unix_time(time: AnyRef<'_>) -> Option<Duration> {
    Some(match time.tag() {
        Tag::UtcTime => time.decode_as::<UtcTime>().ok()?.to_unix_duration(),
        _ => time.decode_as::<GeneralizedTime>().ok()?.to_unix_duration(),
    })
}
