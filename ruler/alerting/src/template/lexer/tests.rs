//! Tokens: the cases of `text/template/parse/lex_test.go`.

use super::*;

/// The tokens of a text: mistakes in angle brackets, space as `_`.
fn shown(text: &str) -> String {
    let tokens = lex(text).into_iter().map(|token| match token.kind {
        TokenKind::End => "$".to_owned(),
        TokenKind::Space => "_".to_owned(),
        TokenKind::Mistake => format!("<{}>", token.text),
        _ => token.text.into_owned(),
    });
    tokens.collect::<Vec<_>>().join("·")
}

/// The cases of `text/template/parse/lex_test.go`.
#[test]
fn texts_fall_into_go_tokens() {
    for (text, expected) in [
        ("", "$"),
        (" \t\n", " \t\n·$"),
        ("hello-{{/* this is a comment */}}-world", "hello-·-world·$"),
        ("{{,@% }}", "{{·,·@·%·_·}}·$"),
        ("{{((3))}}", "{{·(·(·3·)·)·}}·$"),
        ("{{}}", "{{·}}·$"),
        (r#"{{block "foo" .}}"#, r#"{{·block·_·"foo"·_·.·}}·$"#),
        (r#"{{"abc \n\t\" "}}"#, r#"{{·"abc \n\t\" "·}}·$"#),
        ("{{`now is{{\n}}the time`}}", "{{·`now is{{\n}}the time`·}}·$"),
        (
            "{{1 02 0x14 -7.2i 1e3 +1.2e-4 1+2i 1_2 0x1.e_fp4 0X1.E_FP4}}",
            "{{·1·_·02·_·0x14·_·-7.2i·_·1e3·_·+1.2e-4·_·1+2i·_·1_2·_·0x1.e_fp4·_·0X1.E_FP4·}}·$",
        ),
        (r"{{'a' '\n' '\'' '\\' '本'}}", r"{{·'a'·_·'\n'·_·'\''·_·'\\'·_·'本'·}}·$"),
        ("{{.x . .2 .x.y.z}}", "{{·.x·_·.·_·.2·_·.x·.y·.z·}}·$"),
        ("{{$c := printf $ $23 $var.Field}}", "{{·$c·_·:=·_·printf·_·$·_·$23·_·$var·.Field·}}·$"),
        ("{{$v , $w = 3}}", "{{·$v·_·,·_·$w·_·=·_·3·}}·$"),
        ("{{(.X).Y}}", "{{·(·.X·)·.Y·}}·$"),
        ("hello- {{- 3 -}} -world", "hello-·{{·3·}}·-world·$"),
        ("hello- {{- /* hello */ -}} -world", "hello-·-world·$"),
        ("{{-3}}", "{{·-3·}}·$"),
        ("{{|||||}}", "{{·|·|·|·|·|·}}·$"),
        ("hello-{.}}-world", "hello-{.}}-world·$"),
    ] {
        assert_eq!(shown(text), expected, "{text}");
    }
}

#[test]
fn the_first_mistake_is_the_last_token() {
    for (text, expected) in [
        ("#{{\x01}}", "#·{{·<unrecognized character in action: U+0001>"),
        ("{{\u{a0}}}", "{{·<unrecognized character in action: U+00A0>"),
        ("{{", "{{·<unclosed action>"),
        ("{{range", "{{·range·<unclosed action>"),
        ("{{\"\n\"}}", "{{·<unterminated quoted string>"),
        ("{{`xx}}", "{{·<unterminated raw quoted string>"),
        ("{{'\n}}", "{{·<unterminated character constant>"),
        ("{{3k}}", "{{·<bad number syntax: \"3k\">"),
        ("{{(3}}", "{{·(·3·<unclosed left paren>"),
        ("{{3)}}", "{{·3·<unexpected right paren>"),
        ("{{a#}}", "{{·<bad character U+0023 '#'>"),
        ("{{$x+2}}", "{{·<bad character U+002B '+'>"),
        ("{{:3}}", "{{·<expected :=>"),
        ("hello-{{/*/}}-world", "hello-·<unclosed comment>"),
        ("hello-{{/* */ }}-world", "hello-·<comment ends before closing delimiter>"),
    ] {
        assert_eq!(shown(text), expected, "{text}");
    }
}

#[test]
fn tokens_know_their_places() {
    let places = |text| lex(text).iter().map(|token| (token.at, token.line)).collect::<Vec<_>>();
    assert_eq!(places("0123{{hello}}xyz"), [(0, 1), (4, 1), (6, 1), (11, 1), (13, 1), (16, 1)]);
    assert_eq!(
        places("{{x -}}\n{{y}}"),
        [(0, 1), (2, 1), (5, 1), (8, 2), (10, 2), (11, 2), (13, 2)]
    );
    assert_eq!(
        places("{{x}}\n{{- y}}"),
        [(0, 1), (2, 1), (3, 1), (6, 2), (10, 2), (11, 2), (13, 2)]
    );
    assert_eq!(places("{{/*\n*/}}\n{{y}}"), [(9, 2), (10, 3), (12, 3), (13, 3), (15, 3)]);
}
