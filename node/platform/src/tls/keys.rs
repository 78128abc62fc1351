//! Loads private keys, optionally encrypted with a password, from PEM files.

use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockModeDecrypt, KeyIvInit};
use md5::{Digest, Md5};
use pem::Pem;
use pkcs8::EncryptedPrivateKeyInfoRef;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer};

use super::errors::describe_pem;
use crate::error_text;

/// The PEM label of an encrypted PKCS #8 key, the default format since OpenSSL 1.0.
const PKCS8: &str = "ENCRYPTED PRIVATE KEY";

/// Loads a private key, and decrypts it with `password` if necessary.
///
/// # Errors
/// Returns a message for the server log if the key cannot be read or decrypted.
pub(super) fn load(path: &str, password: Option<&str>) -> Result<PrivateKeyDer<'static>, String> {
    let failed = |reason: String| format!("Failed to load private key: {path}: {reason}");
    let bytes = std::fs::read(path).map_err(|error| failed(error_text(&error)))?;
    let protected = pem::parse_many(&bytes).unwrap_or_default();
    let Some(protected) = protected.iter().find(|pem| is_protected(pem)) else {
        return PrivateKeyDer::from_pem_slice(&bytes).map_err(|error| failed(describe_pem(&error)));
    };
    let password =
        password.ok_or_else(|| failed("the key is encrypted, but no password is set".into()))?;
    decrypt_pem(protected, password).map_err(failed)
}

fn is_protected(pem: &Pem) -> bool {
    let kind = pem.headers().get("Proc-Type");
    pem.tag() == PKCS8 || kind.is_some_and(|kind| kind.ends_with("ENCRYPTED"))
}

fn decrypt_pem(pem: &Pem, password: &str) -> Result<PrivateKeyDer<'static>, String> {
    if pem.tag() == PKCS8 {
        let decrypted = EncryptedPrivateKeyInfoRef::try_from(pem.contents())
            .and_then(|info| info.decrypt(password))
            .map_err(|error| error.to_string())?;
        return Ok(PrivatePkcs8KeyDer::from(decrypted.as_bytes().to_vec()).into());
    }
    let decrypted = decrypt_legacy_pem(pem, password)?;
    PrivateKeyDer::try_from(decrypted).map_err(ToOwned::to_owned)
}

/// Decrypts a legacy PEM key, whose cipher is named in a header (RFC 1421). `openssl rsa -aes256`
/// and `ssh-keygen -m PEM` write this format.
fn decrypt_legacy_pem(pem: &Pem, password: &str) -> Result<Vec<u8>, String> {
    let info = pem.headers().get("DEK-Info").unwrap_or_default();
    let (cipher, iv) = info.split_once(',').unwrap_or_default();
    let digits = iv.trim().as_bytes().chunks(2);
    let iv = digits.map(|pair| u8::from_str_radix(core::str::from_utf8(pair).ok()?, 16).ok());
    let iv: Vec<u8> = iv.collect::<Option<_>>().unwrap_or_default();
    let decrypt = match cipher {
        "AES-128-CBC" => decrypt::<cbc::Decryptor<aes::Aes128>>,
        "AES-192-CBC" => decrypt::<cbc::Decryptor<aes::Aes192>>,
        "AES-256-CBC" => decrypt::<cbc::Decryptor<aes::Aes256>>,
        "DES-EDE3-CBC" => decrypt::<cbc::Decryptor<des::TdesEde3>>,
        _ => return Err(format!("unsupported key encryption cipher {cipher:?}")),
    };
    decrypt(pem.contents(), password, &iv).ok_or_else(|| "wrong password".into())
}

fn decrypt<C: KeyIvInit + BlockModeDecrypt>(
    bytes: &[u8],
    password: &str,
    iv: &[u8],
) -> Option<Vec<u8>> {
    // Derive the key by chaining MD5 digests of the password and the first 8 bytes of the IV.
    let salt = iv.get(..8)?;
    let mut key: Vec<u8> = Vec::new();
    let mut last: Vec<u8> = Vec::new();
    while key.len() < C::key_size() {
        let digest = Md5::new().chain_update(&last);
        last = digest
            .chain_update(password)
            .chain_update(salt)
            .finalize()
            .to_vec();
        key.extend(&last);
    }
    let cipher = C::new_from_slices(key.get(..C::key_size())?, iv).ok()?;
    cipher.decrypt_padded_vec::<Pkcs7>(bytes).ok()
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    /// One key, encrypted by `openssl ec -aes128`, `openssl ec -des3` and
    /// `openssl pkcs8 -topk8 -v2 des3`. The password is `swordfish`.
    const PROTECTED: [&str; 3] = [
        "-----BEGIN EC PRIVATE KEY-----
Proc-Type: 4,ENCRYPTED
DEK-Info: AES-128-CBC,585AC61EC11F414F6383C77FF6CA0677

TqqAs640fu9zmmMK9LeDii7dOumn/YTsRNrgBSGQNeFrQVA12b/9RteF+O1PbL8W
1jJZO24qs08iM/Fjm/0p9P/o+bpae/Qrx1TFp0aE0ZfPWjUFnXw+ozTZ/NxLjr7h
Wutajn6heYZR50mKHq38Wdj0wwRV88UhsbKOwsK/p8E=
-----END EC PRIVATE KEY-----
",
        "-----BEGIN EC PRIVATE KEY-----
Proc-Type: 4,ENCRYPTED
DEK-Info: DES-EDE3-CBC,4A3D7AF7E514C75E

SDh2KowgKa6aWlXQXvqDCQ9mPTynZhwgbRVHRWelz8LZsCKKiLXaq8R3guBwz4KZ
G5BVJYKO2DzxytRU2Wh17SsjBA5cwLE/kfyWrsIjnJtwpI3phUSdx5SqObf/2nMv
vhX+PuvVCSJgzqFBUiPP1Hpd5p8yW76uSbeFKxeWCQg=
-----END EC PRIVATE KEY-----
",
        "-----BEGIN ENCRYPTED PRIVATE KEY-----
MIHjME4GCSqGSIb3DQEFDTBBMCkGCSqGSIb3DQEFDDAcBAg+Cw8h2pWU1AICCAAw
DAYIKoZIhvcNAgkFADAUBggqhkiG9w0DBwQIu63nuzXOz8kEgZAOQ3jdi/xtow+e
UAiMI+IGzc2W+qXBFP6Yy4Ec+oORFwLGsGgL9R4D5iUevLUtzT6imiEv7V760+Hx
xuSNMn58qhCtiYmVROjb7oAf909LNSDq+cqEysMvLxL+WTu3YfKkYxo0V4821ILS
+iUtKXvAkHhWR60rOAdslcFapbnT8VVjSkeSG4mMD/Qu4N/Ae3A=
-----END ENCRYPTED PRIVATE KEY-----
",
    ];

    /// Generated by `openssl pkcs8 -topk8 -v2 aes-256-cbc` with the password `swordfish`.
    const ENCRYPTED: &str = "-----BEGIN ENCRYPTED PRIVATE KEY-----
MIHsMFcGCSqGSIb3DQEFDTBKMCkGCSqGSIb3DQEFDDAcBAgZCMTG7yBVrQICCAAw
DAYIKoZIhvcNAgkFADAdBglghkgBZQMEASoEED04Xe05lqLXjud0LCF/FVAEgZAa
cOD2pE4tylZMa7kw96PWQ3TUzE4wcrK4RX00uN1d7Un6T+EVBrllQOM3BEiPp7LB
WTQyI0oJWG6Qth/3dFSIilyRSKk/lT+trLBYqr+ADuPNVrYSspeNFKr3yN6R2gYC
7FS6uzuW9f8Ztzxmii4nr1qCSpG3HbWie9lQ/LDDp9z/jAoyJ4qmp3Otc+cEphA=
-----END ENCRYPTED PRIVATE KEY-----
";

    #[test]
    fn encrypted_key_loads_only_with_correct_password() {
        for text in PROTECTED.into_iter().chain([ENCRYPTED]) {
            let mut file = tempfile::NamedTempFile::new().unwrap();
            file.write_all(text.as_bytes()).unwrap();
            let path = file.path().to_str().unwrap();
            let key = load(path, Some("swordfish")).unwrap();
            let provider = crate::tls::ring();
            assert!(provider.key_provider.load_private_key(key).is_ok());
            assert!(load(path, Some("herring")).is_err());
            let error = load(path, None).unwrap_err();
            assert!(
                error.ends_with("the key is encrypted, but no password is set"),
                "{error}"
            );
        }
    }

    #[test]
    fn error_does_not_quote_a_key_without_line_breaks() {
        let mut file = tempfile::NamedTempFile::new().unwrap();
        let line = "-----BEGIN PRIVATE KEY----- c2VjcmV0 -----END PRIVATE KEY-----";
        writeln!(file, "{line}").unwrap();
        let path = file.path().to_str().unwrap();
        let reason = "the file is not valid PEM. Check its line breaks, and that it is complete";
        let expected = format!("Failed to load private key: {path}: {reason}");
        assert_eq!(load(path, None).unwrap_err(), expected);
    }
}
