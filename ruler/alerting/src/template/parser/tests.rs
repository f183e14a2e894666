//! Trees and mistakes: the cases of `text/template/parse/parse_test.go`.

use super::*;

fn parsed(name: &str, text: &str) -> std::result::Result<Parsed, String> {
    let source = Source { name: name.into(), text: text.into() };
    parse(source, FunctionSet::Notifications, &[]).map_err(|error| error.to_string())
}

fn shown(definition: &Definition) -> String {
    definition
        .body
        .iter()
        .map(|node| match node {
            Node::Text(text) => format!("{text:?}"),
            _ => node.to_string(),
        })
        .collect()
}

/// The cases of `text/template/parse/parse_test.go`.
#[test]
fn texts_become_trees_that_print_as_in_go() {
    for (text, expected) in [
        ("", ""),
        ("{{/*\n\n\n*/}}", ""),
        (" \t\n", r#"" \t\n""#),
        ("{{.X}}", "{{.X}}"),
        ("{{printf}}", "{{printf}}"),
        ("{{with $x := 3}}{{$x 23}}{{end}}", "{{with $x := 3}}{{$x 23}}{{end}}"),
        ("{{$.I}}", "{{$.I}}"),
        ("{{printf `%d` 23}}", "{{printf `%d` 23}}"),
        ("{{$x := .X|.Y}}", "{{$x := .X | .Y}}"),
        ("{{.X (.Y .Z) (.A | .B .C) (.E)}}", "{{.X (.Y .Z) (.A | .B .C) (.E)}}"),
        ("{{(.Y .Z).Field}}", "{{(.Y .Z).Field}}"),
        ("{{if .X}}{{else if .Y}}{{end}}", "{{if .X}}{{else}}{{if .Y}}{{end}}{{end}}"),
        (
            "{{if .X}}{{else if .Y}}{{else if .Z}}{{.}}{{end}}",
            "{{if .X}}{{else}}{{if .Y}}{{else}}{{if .Z}}{{.}}{{end}}{{end}}{{end}}",
        ),
        ("{{range .X.Y.Z}}{{else}}{{.}}{{end}}", "{{range .X.Y.Z}}{{else}}{{.}}{{end}}"),
        ("{{range $x, $y := .SI}}{{.}}{{end}}", "{{range $x, $y := .SI}}{{.}}{{end}}"),
        ("{{range .SI}}{{ break }}{{end}}", "{{range .SI}}{{break}}{{end}}"),
        ("{{range .SI}}{{continue}}{{end}}", "{{range .SI}}{{continue}}{{end}}"),
        ("{{range .SI 1 -3.2 true 'a' nil}}{{end}}", "{{range .SI 1 -3.2 true 'a' nil}}{{end}}"),
        ("{{template `x` .Y}}", r#"{{template "x" .Y}}"#),
        ("{{with .X}}{{else with .Y}}{{end}}", "{{with .X}}{{else}}{{with .Y}}{{end}}{{end}}"),
        ("x \r\n\t{{- 3 -}}\n\n\ty", r#""x"{{3}}"y""#),
        ("x\n{{-  3   -}}\ny", r#""x"{{3}}"y""#),
        ("x \r\n\t{{- /* */ -}}\n\n\ty", r#""x""y""#),
        (r#"{{block "foo" .}}hello{{end}}"#, r#"{{template "foo" .}}"#),
        ("{{ $x \n := \n 1 \n }}", "{{$x := 1}}"),
        ("{{\n\"x\"\n|\nprintf\n}}", r#"{{"x" | printf}}"#),
        ("{{-\n/*\nhello\n*/\n-}}", ""),
        ("{{$x := 0}}{{$x}}", "{{$x := 0}}{{$x}}"),
        ("{{$x:=.}}{{$x +2}}", "{{$x := .}}{{$x +2}}"),
        ("{{range $x = 0}}{{$x}}{{end}}", "{{range $x = 0}}{{$x}}{{end}}"),
        ("{{ ((( 1 ))) | printf }}", "{{(((1))) | printf}}"),
    ] {
        let shown = parsed("t", text).map(|parsed| shown(&parsed.root));
        assert_eq!(shown.as_deref(), Ok(expected), "{text}");
    }
}

#[test]
fn mistakes_are_named_in_go_words() {
    for (text, expected) in [
        ("line1\n{{", "2: unclosed action"),
        ("line1\n{{define `x`}}line2\n{{", "3: unclosed action"),
        ("line1\n{{\"x\"\n\"y\"\n", "4: unclosed action started at t:2"),
        ("{{\n\n\n\n\n", "6: unclosed action started at t:1"),
        ("line1\n{{\nx\n}}", "3: function \"x\" not defined"),
        ("{{}}", "1: missing value for command"),
        ("{{/*\nhello\n}}", "1: unclosed comment"),
        ("{{.X (1 2 3}}", "1: unclosed left paren"),
        ("{{.X 1 2 3 ) }}", "1: unexpected right paren"),
        ("{{`x`3}}", "1: unexpected \"3\" in operand"),
        (
            "{{define `a`}}a{{end}}{{define `a`}}b{{end}}",
            "1: template: multiple definition of template \"a\"",
        ),
        ("{{range .X}}", "1: unexpected EOF"),
        ("{{end}}", "1: unexpected {{end}}"),
        ("{{if .X}}1{{else}}2{{else}}3{{end}}", "1: expected end; found {{else}}"),
        ("{{$x := 23}}{{with $x.y := 3}}{{$x 23}}{{end}}", "1: unexpected \":=\" in operand"),
        ("{{$a,$b,$c := 23}}", "1: too many declarations in command"),
        ("{{range $u, $v, $w := 3}}{{end}}", "1: too many declarations in range"),
        ("{{$a}}", "1: undefined variable \"$a\""),
        ("{{with $x := 4}}{{end}}{{$x}}", "1: undefined variable \"$x\""),
        ("{{true.any}}", "1: unexpected . after term \"true\""),
        ("{{12|false}}", "1: non executable command in pipeline stage 2"),
        ("{{ ( ) }}", "1: missing value for parenthesized pipeline"),
        ("{{ $v := `\n` }} {{", "2: unclosed action"),
        ("{{range $k, $v}}{{end}}", "1: undefined variable \"$v\""),
        ("{{range $k, $v := }}{{end}}", "1: missing value for range"),
        ("{{range $k, 123 := .}}{{end}}", "1: range can only initialize variables"),
        ("{{range .}}{{end}} {{break}}", "1: {{break}} outside {{range}}"),
        ("{{range .}}{{else}}{{continue}}{{end}}", "1: {{continue}} outside {{range}}"),
        ("{{template $v}}", "1: unexpected \"$v\" in template clause"),
        (r#"{{block "foo"}}hello{{end}}"#, "1: missing value for block clause"),
        ("{{1+2i}}", "1: complex numbers are not supported: \"1+2i\""),
        (r#"{{"\z"}}"#, "1: invalid syntax"),
        ("{{\"a very long text\" = }}", "1: unexpected \"=\" in operand"),
    ] {
        let error = parsed("t", text).map(|parsed| shown(&parsed.root));
        assert_eq!(error, Err(format!("template: t:{expected}")), "{text}");
    }
}

#[test]
fn blocks_define_and_use_a_template() {
    let parsed = parsed("outer", r#"a{{block "inner" .}}bar{{.}}baz{{end}}b"#).unwrap();
    assert_eq!(shown(&parsed.root), r#""a"{{template "inner" .}}"b""#);
    assert_eq!(shown(&parsed.definitions["inner"]), r#""bar"{{.}}"baz""#);
}

#[test]
fn nesting_has_a_limit() {
    let text = |open: &str, close: &str| format!("{}1{}", open.repeat(99), close.repeat(99));
    assert!(parsed("t", &text("{{if 1}}", "{{end}}")).is_ok());
    assert!(parsed("t", &format!("{{{{{}}}}}", text("(", ")"))).is_ok());
    for text in [text("{{if 1}}{{if 1}}", "{{end}}{{end}}"), "{{".to_owned() + &"(".repeat(100_000)]
    {
        let error = parsed("t", &text).err();
        let expected = "template: t:1: more than 100 levels of actions and parentheses";
        assert_eq!(error.as_deref(), Some(expected));
    }
}
