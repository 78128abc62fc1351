//! Checks the parsers of S3 listings, S3 errors, temporary credentials and credentials files.
//!
//! A listing yields exactly its entries, and a truncated one is an error. An error response never
//! passes for a success, and its message is short and printable. The keys come from one profile.

#[path = "../../../../node/tools/src/store/s3/assumed_role.rs"]
mod assumed_role;
#[path = "../../../../node/tools/src/store/s3/listing.rs"]
mod listing;
#[path = "../../../../node/tools/src/store/s3/profile.rs"]
mod profile;
#[path = "../../../../node/tools/src/store/s3/status.rs"]
mod status;
#[path = "../../../../node/tools/src/store/s3/xml.rs"]
mod xml;

use std::io::ErrorKind;

use assumed_role::AssumedRole;
use profile::Keys;

use super::draw::Draw;

const PREFIX: &str = "backups/";
/// Statuses and codes from the reference of S3, each with the kind of error that callers expect.
const ERRORS: [(u16, &str, ErrorKind); 12] = [
    (200, "InternalError", ErrorKind::Other),
    (301, "PermanentRedirect", ErrorKind::InvalidInput),
    (400, "InvalidArgument", ErrorKind::InvalidInput),
    (400, "RequestTimeout", ErrorKind::Other),
    (403, "AccessDenied", ErrorKind::PermissionDenied),
    (404, "NoSuchBucket", ErrorKind::InvalidInput),
    (404, "NoSuchKey", ErrorKind::NotFound),
    (409, "ConditionalRequestConflict", ErrorKind::Other),
    (412, "PreconditionFailed", ErrorKind::AlreadyExists),
    (416, "InvalidRange", ErrorKind::UnexpectedEof),
    (501, "NotImplemented", ErrorKind::InvalidInput),
    (503, "SlowDown", ErrorKind::Other),
];

pub(super) fn check(input: &[u8], draw: &mut Draw) {
    let _ = listing::read_page(input, PREFIX, &mut Vec::new());
    let _ = AssumedRole::parse(input);
    for status in [200, 404, 300 + draw.below(300) as u16] {
        let Err(error) = status::check(status, status, true, input) else {
            assert_eq!(status, 200);
            continue;
        };
        let text = error.to_string();
        assert!(text.chars().count() < 500 && !text.contains(char::is_control));
        assert!(error.kind() != ErrorKind::NotFound || status == 404);
    }
    let text = String::from_utf8_lossy(input);
    if let Some(keys) = Keys::parse(&text, "default") {
        assert!(text.contains("[default]") && !keys.secret.contains('\n'));
    }
    check_listing(draw);
    check_error(draw);
    check_assumed_role(draw);
    check_profiles(draw);
}

fn check_listing(draw: &mut Draw) {
    let (mut body, mut expected) = (String::new(), Vec::new());
    for _ in 0..draw.below(5) {
        let (name, is_own) = (draw.text("ab/ <&>\"'+%", 20), !draw.one_in(5));
        let key = escape(
            &format!("{}{name}", if is_own { PREFIX } else { "x/" }),
            draw,
        );
        let size = draw.maybe(|it| it.number(u64::MAX));
        body += &match size {
            Some(size) => {
                format!("<Contents><Key>{key}</Key><ETag/><Size>{size}</Size></Contents>")
            }
            None => format!("\n<CommonPrefixes><Prefix>{key}</Prefix></CommonPrefixes>"),
        };
        expected.extend(is_own.then_some((name, size.unwrap_or(0))));
    }
    let token = draw.maybe(|it| it.text("aZ09+/=", 40));
    if let Some(token) = &token {
        body += &format!("<NextContinuationToken>{token}</NextContinuationToken>");
    }
    let body = format!(
        "{}<ListBucketResult{}><Prefix>{PREFIX}</Prefix><IsTruncated>{}</IsTruncated>{body}\
         </ListBucketResult>",
        draw.pick(&["", "\n <?xml version=\"1.0\" encoding=\"UTF-8\"?>\n"]),
        draw.pick(&["", " xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\""]),
        token.is_some()
    );
    let mut entries = Vec::new();
    let next = listing::read_page(body.as_bytes(), PREFIX, &mut entries).unwrap();
    assert_eq!((entries, next), (expected, token), "{body}");
    let cut = &body.as_bytes()[..draw.number(body.len() as u64 - 1) as usize];
    assert!(listing::read_page(cut, PREFIX, &mut Vec::new()).is_err());
    // The response to a `POST` is a success only if it is complete.
    assert!(status::check(200, 200, true, body.as_bytes()).is_ok());
    assert!(status::check(200, 200, true, cut).is_err());
}

fn check_error(draw: &mut Draw) {
    let ((status, code, kind), message) = (draw.pick(&ERRORS), draw.text("ab <&>", 300));
    let escaped = escape(&message, draw);
    let mut body = format!("<Error><Code>{code}</Code><Message>{escaped}</Message></Error>");
    if status != 200 && draw.flag() {
        // The token service wraps its errors.
        body = format!("<ErrorResponse>{body}</ErrorResponse>");
    }
    let is_post = status == 200 || draw.flag();
    let error = status::check(status, status, is_post, body.as_bytes()).unwrap_err();
    assert_eq!(error.kind(), kind, "{body}");
    assert!(
        error
            .to_string()
            .starts_with(&format!("{message} ({code})"))
    );
}

fn check_assumed_role(draw: &mut Draw) {
    const NAMES: [&str; 4] = [
        "AccessKeyId",
        "SecretAccessKey",
        "SessionToken",
        "Expiration",
    ];
    let values = NAMES.map(|_| format!("A{}", draw.text("aZ09+/=:-&<", 40)));
    let mut fields = Vec::from_iter(NAMES.iter().zip(&values).map(|(name, value)| {
        let space = draw.pick(&["", "\n  "]);
        format!("<{name}>{space}{}{space}</{name}>", escape(value, draw))
    }));
    draw.shuffle(&mut fields);
    let namespace = draw.pick(&["", " xmlns=\"https://sts.amazonaws.com/doc/2011-06-15/\""]);
    let reply = |fields: &[String]| {
        format!(
            "<AssumeRoleWithWebIdentityResponse{namespace}><AssumeRoleWithWebIdentityResult>\
             <Audience>shoal</Audience><Credentials>{}</Credentials>\
             </AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>",
            fields.concat()
        )
    };
    let body = reply(&fields);
    let role = AssumedRole::parse(body.as_bytes()).unwrap();
    assert_eq!([role.id, role.secret, role.token, role.expiration], values);
    let cut = &body.as_bytes()[..draw.number(body.len() as u64 - 1) as usize];
    assert!(AssumedRole::parse(cut).is_err());
    assert!(AssumedRole::parse(reply(&fields[1..]).as_bytes()).is_err());
}

fn escape(text: &str, draw: &mut Draw) -> String {
    match draw.below(3) {
        0 => format!("<![CDATA[{text}]]>"),
        1 => String::from_iter(text.bytes().map(|it| format!("&#{it};"))),
        _ => text.replace('&', "&amp;").replace('<', "&lt;"),
    }
}

fn check_profiles(draw: &mut Draw) {
    const NAMES: [&str; 3] = [
        "aws_access_key_id",
        "AWS_SECRET_ACCESS_KEY",
        "aws_session_token",
    ];
    let mut profiles = ["default", "default2", "prod"].map(|name| {
        let values = NAMES.map(|_| (!draw.one_in(4)).then(|| draw.text("aZ09+/=", 40)));
        (name, values)
    });
    draw.shuffle(&mut profiles);
    let mut lines = Vec::new();
    for (profile, values) in &profiles {
        let mut section = vec![format!("# {} = old", NAMES[0]), "region = x".into()];
        for (name, value) in NAMES.iter().zip(values) {
            let (space, quote) = (draw.pick(&["", " ", "\t"]), draw.pick(&["", "'", "\""]));
            let line = |it| format!("{space}{name}{space}={space}{quote}{it}{quote}{space}");
            section.extend(value.as_ref().map(line));
        }
        draw.shuffle(&mut section);
        lines.push(format!("[{profile}]{}", draw.pick(&["", " ; a comment"])));
        lines.extend(section);
    }
    let text = lines.join(draw.pick(&["\n", "\r\n", "\n\n"]));
    for (profile, values) in &profiles {
        let [id, secret, token] = values.each_ref().map(Option::as_deref);
        let keys = Keys::parse(&text, profile).map(|it| ((it.id, it.secret), it.token));
        assert_eq!(keys, id.zip(secret).map(|it| (it, token)), "{text}");
    }
    assert!(Keys::parse(&text, "def").is_none());
}
