//! The language itself: the cases of `text/template/exec_test.go` whose types exist here.

use super::*;
use crate::template::value::ListKind;

fn ints(ints: &[i64]) -> Value {
    Value::list(ListKind::Any, ints.iter().copied().map(Value::Int).collect()).unwrap()
}

fn data() -> Value {
    map([
        ("I", Value::Int(17)),
        ("X", Value::text("x")),
        ("S", Value::text("xyz")),
        ("U", map([("V", Value::text("v"))])),
        ("SI", ints(&[3, 4, 5])),
        ("SIEmpty", ints(&[])),
        ("MSI", map([("one", Value::Int(1)), ("two", Value::Int(2)), ("three", Value::Int(3))])),
        ("MSIone", map([("one", Value::Int(1))])),
        ("MSIEmpty", map([])),
        ("FloatZero", Value::Float(0.0)),
        ("Labels", Value::Labels(Labels::from_pairs([("cause", "neglect")]))),
    ])
}

fn run(text: &str) -> Result<String, String> {
    expanded(FunctionSet::Notifications, text, &data())
}

fn check(cases: &[(&str, &str)]) {
    for (text, expected) in cases {
        assert_eq!(run(text).as_deref(), Ok(*expected), "{text}");
    }
}

#[test]
fn values_and_variables() {
    check(&[
        ("", ""),
        ("some text", "some text"),
        ("-{{.X}}-{{.U.V}}-", "-x-v-"),
        ("{{.MSI.one}} {{.MSI.NO}} {{.Labels.cause}} {{.Labels.NO}}", "1 <no value> neglect "),
        ("{{.SI}} {{.MSIone}} {{.Labels}}", "[3 4 5] map[one:1] map[cause:neglect]"),
        ("{{$x := $.U.V}}{{$x}}", "v"),
        ("{{$x := 2}}{{if true}}{{$x = 3}}{{end}}{{$x}}", "3"),
        ("{{$x := 1}}{{if true}}{{$x := 2}}{{if true}}{{$x = 3}}{{end}}{{end}}{{$x}}", "1"),
        ("{{(1)}} {{ (.X) }} {{($).X}} {{($ | print | len) | printf \"%T\"}}", "1 x x int"),
    ]);
}

#[test]
fn branches() {
    check(&[
        ("{{if true}}TRUE{{end}}{{if false}}TRUE{{else}}FALSE{{end}}", "TRUEFALSE"),
        ("{{if 1}}1{{end}}{{if 0}}0{{end}}{{if 1.5}}2{{end}}{{if .FloatZero}}3{{end}}", "12"),
        ("{{if ``}}1{{end}}{{if `a`}}2{{end}}{{if .SIEmpty}}3{{end}}{{if .SI}}4{{end}}", "24"),
        (
            "{{if .MSIEmpty}}1{{end}}{{if .MSI}}2{{end}}{{if .NO}}3{{end}}{{if not .NO}}4{{end}}",
            "24",
        ),
        ("{{if $x := true}}{{with $x := .I}}{{$x}},{{end}}{{$x}}{{end}}", "17,true"),
        ("{{if eq 1 3}}1{{else if eq 2 3}}2{{else if eq 3 3}}3{{end}}", "3"),
        ("{{with .SIEmpty}}{{.}}{{else}}EMPTY{{end}}", "EMPTY"),
        ("{{with $x := .I}}{{$x}}{{end}}{{with $x := $}}{{$x.U.V}}{{end}}", "17v"),
        ("{{with 0}}{{.}}{{else with false}}{{.}}{{else with `notempty`}}{{.}}{{end}}", "notempty"),
    ]);
}

#[test]
fn loops() {
    check(&[
        ("{{range .SI}}-{{.}}-{{end}}", "-3--4--5-"),
        ("{{range .SIEmpty}}-{{.}}-{{else}}EMPTY{{end}}", "EMPTY"),
        ("{{range .SI}}-{{.}}-{{break}}NOTREACHED{{else}}EMPTY{{end}}", "-3-"),
        ("{{range .SI}}-{{.}}-{{continue}}NOTREACHED{{else}}EMPTY{{end}}", "-3--4--5-"),
        ("{{range .SI}}{{if eq . 4}}{{continue}}{{end}}{{.}}{{end}}", "35"),
        ("{{range .MSI}}-{{.}}-{{end}}", "-1--3--2-"),
        ("{{range $k, $v := .MSI}}{{$k}}={{$v}},{{end}}", "one=1,three=3,two=2,"),
        ("{{range .NO}}-{{.}}-{{end}}", ""),
        ("{{range $x := .SI}}<{{$x}}>{{end}}", "<3><4><5>"),
        ("{{range $x, $y := .SI}}<{{$x}}={{$y}}>{{end}}", "<0=3><1=4><2=5>"),
        ("{{range $x := .SI}}<{{$foo:=$x}}{{$x}}>{{end}}", "<3><4><5>"),
        ("{{range 5}}{{.}}{{end}}{{range 0}}{{else}}empty{{end}}", "01234empty"),
        ("{{$i := 0}}{{range $i = .SI}}{{end}}{{$i}}", "5"),
        ("{{$k := 0}}{{$v := 0}}{{range $k, $v = .SI}}{{$k}}={{$v}} {{end}}", "0=3 1=4 2=5 "),
        ("{{range .SI}}{{range $.SI}}{{break}}{{end}}{{.}}{{end}}", "345"),
    ]);
}

#[test]
fn functions_of_go() {
    check(&[
        (r#"{{print "hello, print"}} {{print 1 2 3}} {{print nil}}"#, "hello, print 1 2 3 <nil>"),
        ("{{println 1 2 3}}", "1 2 3\n"),
        (r#"{{printf "%04x %g %s" 127 3.5 .U.V}} {{"aaa" | printf}}"#, "007f 3.5 v aaa"),
        (r#"{{html "<a href='x'>"}} {{html .NO}}"#, "&lt;a href=&#39;x&#39;&gt; &lt;no value&gt;"),
        (r#"{{js "It'd be <nice>=\n"}}"#, r"It\'d be \u003Cnice\u003E\u003D\u000A"),
        (r#"{{"http://www.example.org/ a"|urlquery}}"#, "http%3A%2F%2Fwww.example.org%2F+a"),
        (
            "{{not true}} {{and false 0}} {{and 1 0}} {{and 0 true}} {{and 1 1}}",
            "false false 0 0 1",
        ),
        (
            "{{or 0 0}} {{or 1 0}} {{or 0 true}} {{or 0 1 (len 3)}} {{and 1 0 (len 3)}}",
            "0 1 true 1 0",
        ),
        (
            "{{1 | and 1}} {{0 | and 1}} {{1 | or 0}} {{0 | or 0}} {{and 1 .NO}}",
            "1 0 1 0 <no value>",
        ),
        ("{{if and true 1 `hi` | not}}TRUE{{else}}FALSE{{end}}", "FALSE"),
        ("{{index .SI 1}} {{index .MSI `two`}} {{index .U `V`}} {{index .Labels `NO`}}", "4 2 v "),
        ("{{index `x` 0}} {{eq (index `x` 0) 'x'}}", "120 true"),
        ("{{slice .SI}} {{slice .SI 1}} {{slice .SI 1 2}} {{slice .S 1 2}}", "[3 4 5] [4 5] [4] y"),
        ("{{len .SI}} {{len .MSI}} {{len .S}}", "3 3 3"),
        (
            "{{eq 3 4 5 6 3}} {{eq 3 4 5}} {{ne 1 2}} {{eq `xy` `xy`}} {{eq 1.5 1.5}}",
            "true false true true true",
        ),
        (
            "{{lt 1.5 2.5}} {{lt `xy` `xyz`}} {{le 1 1}} {{gt 2 1}} {{ge 1 2}}",
            "true true true true false",
        ),
        ("{{eq .NO nil}} {{eq .X nil}}", "true false"),
    ]);
}

#[test]
fn templates_call_each_other() {
    check(&[
        (r#"{{define "x"}}{{.}}{{end}}{{template "x" .I}}{{template "x"}}"#, "17<no value>"),
        (r#"a({{block "inner" .X}}bar({{.}})baz{{end}})b"#, "a(bar(x)baz)b"),
        (
            r#"{{define "tree"}}[{{.v}}{{with .left}}{{template "tree" .}}{{end}}]{{end}}{{template "tree" (dict "v" 1 "left" (dict "v" 2))}}"#,
            "[1[2]]",
        ),
        (r#"{{$x := 1}}{{define "x"}}{{$}}{{end}}{{template "x" 2}}{{$x}}"#, "21"),
    ]);
}

fn check_errors(cases: &[(&str, &str)]) {
    for (text, expected) in cases {
        assert_eq!(run(text), Err(format!("template: t:{expected}")), "{text}");
    }
}

#[test]
fn errors_of_functions_are_those_of_go() {
    check_errors(&[
        (
            r#"{{index "hi" 5}}"#,
            r#"1:2: executing "t" at <index "hi" 5>: error calling index: index out of range: 5"#,
        ),
        (
            "{{eq 2 2.0}}",
            r#"1:2: executing "t" at <eq 2 2.0>: error calling eq: incompatible types for comparison: int and float64"#,
        ),
        (
            "{{lt true true}}",
            r#"1:2: executing "t" at <lt true true>: error calling lt: invalid type for comparison"#,
        ),
        (
            "{{eq 1}}",
            r#"1:2: executing "t" at <eq 1>: error calling eq: missing argument for comparison"#,
        ),
        ("{{len 3}}", r#"1:2: executing "t" at <len 3>: error calling len: len of type int"#),
        (
            "{{index .SI `a`}}",
            r#"1:2: executing "t" at <index .SI `a`>: error calling index: cannot index slice/array with type string"#,
        ),
        (
            "{{slice .SI 2 1}}",
            r#"1:2: executing "t" at <slice .SI 2 1>: error calling slice: invalid slice index: 2 > 1"#,
        ),
        (
            "{{call}}",
            r#"1:2: executing "t" at <call>: wrong number of args for call: want at least 1 got 0"#,
        ),
        (
            "{{call .X}}",
            r#"1:2: executing "t" at <call .X>: error calling call: non-function .X of type string"#,
        ),
        (
            "{{toUpper}}",
            r#"1:2: executing "t" at <toUpper>: wrong number of args for toUpper: want 1 got 0"#,
        ),
        ("{{toUpper 1}}", r#"1:10: executing "t" at <1>: expected string; found 1"#),
        (
            "{{toUpper .I}}",
            r#"1:10: executing "t" at <.I>: wrong type for value; expected string; got int"#,
        ),
        (
            "{{1 | printf}}",
            r#"1:6: executing "t" at <printf>: wrong type for value; expected string; got int"#,
        ),
        ("{{toUpper nil}}", r#"1:10: executing "t" at <nil>: cannot assign nil to string"#),
        ("{{toUpper .NO}}", r#"1:10: executing "t" at <.NO>: invalid value; expected string"#),
    ]);
}

#[test]
fn errors_of_values_are_those_of_go() {
    check_errors(&[
        ("a\n {{.X.Y}}", r#"2:5: executing "t" at <.X.Y>: can't evaluate field Y in type string"#),
        ("{{1 2}}", r#"1:2: executing "t" at <1>: can't give argument to non-function 1"#),
        ("{{nil}}", r#"1:2: executing "t" at <nil>: nil is not a command"#),
        (
            "{{.MSI.one 1}}",
            r#"1:6: executing "t" at <.MSI.one>: one is not a method but has arguments"#,
        ),
        (
            "{{.NO.a.b}}",
            r#"1:5: executing "t" at <.NO.a.b>: nil pointer evaluating interface {}.a"#,
        ),
        ("{{range .X}}{{end}}", r#"1:8: executing "t" at <.X>: range can't iterate over x"#),
        (
            r#"{{template "x"}}"#,
            r#"1:11: executing "t" at <{{template "x"}}>: template "x" not defined"#,
        ),
        (
            r#"{{define "x"}}{{len 1}}{{end}}{{template "x"}}"#,
            r#"1:16: executing "x" at <len 1>: error calling len: len of type int"#,
        ),
        (
            "{{if false}}{{$x := 1}}{{else}}{{$x}}{{end}}",
            r#"1:33: executing "t" at <$x>: undefined variable: $x"#,
        ),
    ]);
}
