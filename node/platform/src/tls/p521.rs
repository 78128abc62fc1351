//! Support for P-521, the strongest elliptic curve in OpenSSL. The `ring` crate does not implement
//! it.

use std::sync::{Arc, LazyLock};

use p521::SecretKey;
use p521::ecdsa::signature::Signer as _;
use p521::ecdsa::signature::hazmat::PrehashVerifier;
use p521::ecdsa::{DerSignature, SigningKey, VerifyingKey};
use p521::pkcs8::DecodePrivateKey;
use sha2::{Digest, Sha256, Sha384, Sha512};
use tokio_rustls::rustls::crypto::{CryptoProvider, KeyProvider, WebPkiSupportedAlgorithms};
use tokio_rustls::rustls::pki_types::{
    AlgorithmIdentifier, InvalidSignature, PrivateKeyDer, SignatureVerificationAlgorithm,
    SubjectPublicKeyInfoDer, alg_id,
};
use tokio_rustls::rustls::sign::{self, public_key_to_spki};
use tokio_rustls::rustls::{Error, SignatureAlgorithm, SignatureScheme};

use super::ring;

const SCHEME: SignatureScheme = SignatureScheme::ECDSA_NISTP521_SHA512;

pub(super) fn add_to(provider: CryptoProvider) -> CryptoProvider {
    static KEYS: LazyLock<Keys> = LazyLock::new(|| Keys(ring().key_provider));
    static ALGORITHMS: LazyLock<WebPkiSupportedAlgorithms> = LazyLock::new(algorithms);
    CryptoProvider {
        signature_verification_algorithms: *ALGORITHMS,
        key_provider: &*KEYS,
        ..provider
    }
}

/// Returns ring's signature verification algorithms, extended with those for P-521.
fn algorithms() -> WebPkiSupportedAlgorithms {
    const P521: [&dyn SignatureVerificationAlgorithm; 3] = [
        &Ecdsa(alg_id::ECDSA_SHA512, |message| {
            padded(&Sha512::digest(message))
        }),
        &Ecdsa(alg_id::ECDSA_SHA384, |message| {
            padded(&Sha384::digest(message))
        }),
        &Ecdsa(alg_id::ECDSA_SHA256, |message| {
            padded(&Sha256::digest(message))
        }),
    ];
    let known = ring().signature_verification_algorithms;
    // rustls requires `'static` slices. This runs only once, so the leak is bounded.
    let all = [known.all, &P521].concat();
    let mapping = [known.mapping, &[(SCHEME, &P521[..1])]].concat();
    WebPkiSupportedAlgorithms {
        all: all.leak(),
        mapping: mapping.leak(),
    }
}

/// The length in bytes to which digests are padded, which is the size of a SHA-512 digest.
///
/// Padding is needed because ECDSA verification rejects a digest that is shorter than half of
/// P-521's field size (66 bytes). The padded digest must not exceed the field size, or it would be
/// truncated.
const LEN: usize = 64;

/// Pads a digest with leading zeros, which do not change its numeric value.
fn padded(digest: &[u8]) -> [u8; LEN] {
    let mut number = [0; LEN];
    let pairs = number.iter_mut().rev().zip(digest.iter().rev());
    pairs.for_each(|(to, from)| *to = *from);
    number
}

/// ECDSA P-521 signature verification with one hash function.
#[derive(Debug)]
struct Ecdsa(AlgorithmIdentifier, fn(&[u8]) -> [u8; LEN]);

impl SignatureVerificationAlgorithm for Ecdsa {
    fn verify_signature(
        &self,
        public_key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let key = VerifyingKey::from_sec1_bytes(public_key).map_err(|_| InvalidSignature)?;
        let signature = DerSignature::try_from(signature).map_err(|_| InvalidSignature)?;
        key.verify_prehash(&self.1(message), &signature)
            .map_err(|_| InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        alg_id::ECDSA_P521
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.0
    }
}

/// A key provider that loads P-521 keys and delegates all others.
#[derive(Debug)]
struct Keys(&'static dyn KeyProvider);

impl KeyProvider for Keys {
    fn load_private_key(
        &self,
        key: PrivateKeyDer<'static>,
    ) -> Result<Arc<dyn sign::SigningKey>, Error> {
        let p521_key = match &key {
            PrivateKeyDer::Sec1(key) => SecretKey::from_sec1_der(key.secret_sec1_der()).ok(),
            PrivateKeyDer::Pkcs8(key) => SecretKey::from_pkcs8_der(key.secret_pkcs8_der()).ok(),
            _ => None,
        };
        match p521_key {
            Some(secret) => Ok(Arc::new(Key(secret.into()))),
            None => self.0.load_private_key(key),
        }
    }
}

#[derive(Clone, Debug)]
struct Key(SigningKey);

impl sign::SigningKey for Key {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn sign::Signer>> {
        let signer = || -> Box<dyn sign::Signer> { Box::new(self.clone()) };
        offered.contains(&SCHEME).then(signer)
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        let point = self.0.verifying_key().to_sec1_point(false);
        Some(public_key_to_spki(&alg_id::ECDSA_P521, point.as_bytes()))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::ECDSA
    }
}

impl sign::Signer for Key {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        let signature: DerSignature = self.0.sign(message);
        Ok(signature.as_bytes().to_vec())
    }

    fn scheme(&self) -> SignatureScheme {
        SCHEME
    }
}
