//! Certificates and private keys, in PEM or DER format. If a file has something else, the error says what, and how to convert it.

use rustls::{
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
    server::ParsedCertificate,
};

use crate::text::without_mark;

/// The certificates in a file.
///
/// # Errors
/// The reason why there is none, or why one cannot be used.
pub fn certificates(file: &[u8]) -> Result<Vec<CertificateDer<'static>>, String> {
    let file = without_mark(file).map_err(|error| error.to_string())?;
    if let Some(certificate) = certificate_in_der(&file) {
        return Ok(vec![certificate]);
    }
    let found = CertificateDer::pem_slice_iter(&file).collect::<Result<Vec<_>, _>>();
    match found {
        Ok(found) if !found.is_empty() => Ok(found),
        Ok(_) => Err(format!("it contains no certificate{}", what_else(&file))),
        Err(_) => Err("its certificate is damaged; copy the whole file again".to_owned()),
    }
}

/// The private key in a file.
///
/// # Errors
/// The reason why there is none, or why it cannot be used.
pub fn private_key(file: &[u8]) -> Result<PrivateKeyDer<'static>, String> {
    let file = without_mark(file).map_err(|error| error.to_string())?;
    let text = String::from_utf8_lossy(&file);
    if text.contains("-----BEGIN ENCRYPTED PRIVATE KEY") || text.contains("Proc-Type: 4,ENCRYPTED") {
        return Err(PASSPHRASE.to_owned());
    }
    match PrivateKeyDer::pem_slice_iter(&file).next() {
        Some(Ok(key)) => Ok(key),
        Some(Err(_)) => Err("its private key is damaged; copy the whole file again".to_owned()),
        None => match PrivateKeyDer::try_from(file.to_vec()) {
            // The library looks only at the beginning, which is similar.
            Ok(key) if !is_pkcs12(&file) => Ok(key),
            _ => Err(format!("it contains no private key{}", what_else(&file))),
        },
    }
}

const PASSPHRASE: &str = "its private key has a passphrase, which cannot be entered here; `openssl pkey -in OLD -out \
                          NEW` makes a copy without one";

/// What files can have instead, recognized by a text in it.
const OTHERS: [(&str, &str); 7] = [
    ("-----BEGIN CERTIFICATE REQUEST", ", but a certificate signing request; a CA has to sign it"),
    ("-----BEGIN NEW CERTIFICATE REQUEST", ", but a certificate signing request; a CA has to sign it"),
    ("-----BEGIN TRUSTED CERTIFICATE", " in the usual format; `openssl x509 -in OLD -out NEW` converts it"),
    ("-----BEGIN PKCS7", ", but a PKCS#7 file; `openssl pkcs7 -print_certs -in OLD -out NEW` converts it"),
    ("-----BEGIN OPENSSH", " for TLS, but one for SSH; `openssl genpkey -algorithm ed25519` makes one for TLS"),
    ("PRIVATE KEY-----", ", but a private key; name the file with the certificate"),
    ("-----BEGIN CERTIFICATE", ", but a certificate; name the file with its private key"),
];

/// The end of an error that says what is missing.
fn what_else(file: &[u8]) -> &'static str {
    let text = String::from_utf8_lossy(file);
    let in_pem = OTHERS.iter().find(|(mark, _)| text.contains(mark)).map(|(_, instead)| *instead);
    in_pem.unwrap_or_else(|| match inside_of_der(file) {
        _ if is_pkcs12(file) => {
            ", but a PKCS#12 file (.p12, .pfx); `openssl pkcs12 -nodes -in OLD -out NEW` converts it to one that has the \
             certificate and the key"
        }
        // The type of the content of PKCS#7 (RFC 5652, 3).
        Some([6, ..]) => {
            ", but a PKCS#7 file (.p7b); `openssl pkcs7 -inform der -print_certs -in OLD -out NEW` converts it"
        }
        // A key with a passphrase starts with its algorithm (RFC 5958, 3).
        Some(inside @ [0x30, ..]) if matches!(inside_of_der(inside), Some([6, ..])) => {
            " without a passphrase; `openssl pkey -inform der -in OLD -out NEW` makes a copy without one"
        }
        _ if certificate_in_der(file).is_some() => ", but a certificate; name the file with its private key",
        _ if PrivateKeyDer::try_from(file).is_ok() => ", but a private key; name the file with the certificate",
        _ => "; it must be in PEM or DER format",
    })
}

/// Whether the file starts with the version of PKCS#12 (RFC 7292, 4). Certificates and keys have lower ones.
fn is_pkcs12(file: &[u8]) -> bool {
    matches!(inside_of_der(file), Some([2, 1, 3, ..]))
}

fn certificate_in_der(file: &[u8]) -> Option<CertificateDer<'static>> {
    let certificate = CertificateDer::from(file.to_vec());
    let is_one = file.first() == Some(&0x30) && ParsedCertificate::try_from(&certificate).is_ok();
    is_one.then_some(certificate)
}

/// The content of a sequence in DER format (X.690, 8.1).
fn inside_of_der(file: &[u8]) -> Option<&[u8]> {
    match file {
        [0x30, length @ 0x80..=0xff, rest @ ..] => rest.get(usize::from(length & 0x7f)..),
        [0x30, _, rest @ ..] => Some(rest),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use rcgen::CertifiedKey;

    use super::*;

    fn utf16(text: &str) -> Vec<u8> {
        format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect()
    }

    #[test]
    fn certificates_and_keys_are_read_in_all_usual_formats() {
        let CertifiedKey { cert, signing_key } = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
        let (pem, key) = (cert.pem(), signing_key.serialize_pem());
        let marked = |text: &str| format!("\u{feff}{text}").into_bytes();
        for file in
            [pem.clone().into_bytes(), marked(&pem), utf16(&pem), cert.der().to_vec(), marked(&(key.clone() + &pem))]
        {
            assert_eq!(certificates(&file).as_deref(), Ok(&[cert.der().clone()][..]));
        }
        for file in
            [key.clone().into_bytes(), marked(&key), utf16(&key), signing_key.serialize_der(), (pem + &key).into()]
        {
            assert_eq!(private_key(&file).map(|key| key.secret_der().to_vec()), Ok(signing_key.serialize_der()));
        }
    }

    #[test]
    fn other_files_are_refused_with_the_command_that_converts_them() {
        let CertifiedKey { cert, signing_key } = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
        // The beginnings of what `openssl pkcs12`, `crl2pkcs7` and `pkcs8 -topk8` write.
        let (pkcs12, pkcs7) = (b"\x30\x82\x09\xef\x02\x01\x03\x30\x82", b"\x30\x82\x03\x48\x06\x09\x2a\x86\x48");
        let encrypted = b"\x30\x82\x05\x2d\x30\x57\x06\x09\x2a\x86";
        let empty = |name: &str| format!("-----BEGIN {name}-----\n-----END {name}-----\n").into_bytes();
        let of_certificate = |file: &[u8]| certificates(file).unwrap_err();
        let of_key = |file: &[u8]| private_key(file).unwrap_err();
        for (error, says) in [
            (of_certificate(pkcs12), "openssl pkcs12 -nodes"),
            (of_key(pkcs12), "openssl pkcs12 -nodes"),
            (of_certificate(pkcs7), "openssl pkcs7 -inform der"),
            (of_certificate(&empty("PKCS7")), "openssl pkcs7 -print_certs"),
            (of_certificate(signing_key.serialize_pem().as_bytes()), "no certificate, but a private key"),
            (of_certificate(&signing_key.serialize_der()), "no certificate, but a private key"),
            (of_certificate(&empty("CERTIFICATE REQUEST")), "a CA has to sign it"),
            (of_certificate(&cert.pem().as_bytes()[..200]), "copy the whole file again"),
            (of_certificate(b"nonsense"), "it must be in PEM or DER format"),
            (of_certificate(b""), "it must be in PEM or DER format"),
            (of_key(encrypted), "openssl pkey -inform der"),
            (of_key(&empty("ENCRYPTED PRIVATE KEY")), "has a passphrase"),
            (of_key(b"-----BEGIN RSA PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\n"), "has a passphrase"),
            (of_key(&empty("OPENSSH PRIVATE KEY")), "one for SSH"),
            (of_key(cert.pem().as_bytes()), "no private key, but a certificate"),
            (of_key(cert.der()), "no private key, but a certificate"),
        ] {
            assert!(error.contains(says), "{error}");
        }
    }
}
