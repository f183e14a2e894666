//! Reads the variables that configure a store, from the environment or from the credentials file.
//!
//! `object_store` panics on a value that does not fit into a URL, and reports one for a header only with each request. So
//! every value is checked here first. Errors name the variable and never show its value.

/// The longest value, in bytes. A URL has room for several of them, percent-encoded.
const VALUE_BYTES_MAX: usize = 4 << 10;

/// The longest session token, in bytes.
const TOKEN_BYTES_MAX: usize = 12 << 10;

/// Gives the value of an environment variable, or of a line of a file.
pub(super) type ValueOf<'a> = &'a dyn Fn(&str) -> Option<String>;

/// The value without surrounding whitespace, such as the line break that `echo` adds. An empty variable is unset.
pub(super) fn trimmed(value_of: ValueOf<'_>, name: &str) -> Option<String> {
    value_of(name).map(|value| value.trim().to_owned()).filter(|value| !value.is_empty())
}

/// As [`trimmed`], for a value that becomes part of a request.
pub(super) fn checked(value_of: ValueOf<'_>, name: &str) -> Result<Option<String>, String> {
    let Some(value) = trimmed(value_of, name) else { return Ok(None) };
    let bytes_max = if name == "AWS_SESSION_TOKEN" { TOKEN_BYTES_MAX } else { VALUE_BYTES_MAX };
    if value.len() > bytes_max {
        return Err(format!("{name} is longer than {bytes_max} bytes"));
    }
    check_characters(name, &value)?;
    // These are sent as they are. A secret key is only hashed.
    if matches!(name, "AWS_ACCESS_KEY_ID" | "AWS_SESSION_TOKEN") && !value.is_ascii() {
        return Err(format!("{name} contains a character that is not ASCII"));
    }
    Ok(Some(value))
}

/// Checks that `value` can be sent in a header. `name` is what the error calls it.
pub(super) fn check_characters(name: &str, value: &str) -> Result<(), String> {
    if value.chars().any(|c| c.is_control() || c == char::REPLACEMENT_CHARACTER) {
        return Err(format!("{name} contains a line break, a control character or invalid UTF-8"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_trimmed_and_checked() {
        let invalid = Err("KEY contains a line break, a control character or invalid UTF-8");
        for (value, expected) in [
            (" a b\r\n", Ok(Some("a b"))),
            ("", Ok(None)),
            ("\n", Ok(None)),
            ("a\nb", invalid),
            ("a\u{fffd}", invalid),
            (&"a".repeat(5_000), Err("KEY is longer than 4096 bytes")),
        ] {
            let read = checked(&|_| Some(value.to_owned()), "KEY");
            assert_eq!(read.as_ref().map(Option::as_deref).map_err(String::as_str), expected);
        }
    }

    #[test]
    fn only_the_secret_of_an_s3_key_may_go_beyond_ascii() {
        let names = ["AWS_ACCESS_KEY_ID", "AWS_SESSION_TOKEN", "AWS_SECRET_ACCESS_KEY"];
        let is_accepted = |name| checked(&|_| Some("é".to_owned()), name).is_ok();
        assert_eq!(names.map(is_accepted), [false, false, true]);
    }
}
