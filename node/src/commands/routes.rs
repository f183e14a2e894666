//! `varve routes …`: where alerts go by an `alertmanager.yml`, in the words of `amtool config routes`. Needs no node.

use std::path::PathBuf;

use alerting::alert_matcher::read_one;
use alerting::config::AlertmanagerConfig;
use alerting::route::{GroupBy, RouteNode, RouteTree};
use anyhow::{Context, bail, ensure};
use clap::{Args, Subcommand};
use model::{Labels, MatchOp};

use crate::commands::output::print;

/// What to show.
#[derive(Debug, Subcommand)]
pub(crate) enum Routes {
    /// Print the routing tree.
    Show(File),
    /// Print the receivers that an alert is routed to, in file order.
    Test(Test),
}

#[derive(Debug, Args)]
pub(crate) struct File {
    /// File in Alertmanager's format.
    #[arg(long = "alertmanager.config-file", alias = "config.file", value_name = "FILE")]
    config_file: PathBuf,
}

#[derive(Debug, Args)]
pub(crate) struct Test {
    #[command(flatten)]
    file: File,
    /// Exit with 1 unless the alert is routed to these receivers (comma-separated).
    #[arg(long = "verify.receivers", value_name = "NAMES")]
    expected: Option<String>,
    /// Also print the matching routes.
    #[arg(long)]
    tree: bool,
    /// Labels of the alert.
    #[arg(value_name = "NAME=VALUE")]
    labels: Vec<String>,
}

/// What stands for secrets in a configuration that was downloaded from an Alertmanager, or from Varve.
const COVER: &str = "<secret>";

/// What may stand in the place of any secret, be it a URL or not. Where alerts go does not depend on it.
const ANY_SECRET: &str = "http://secret.invalid/";

/// A part of a tree that is drawn.
struct Branch {
    text: String,
    below: Vec<Self>,
}

impl Routes {
    pub(crate) fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Show(file) => {
                let routes = file.routes()?;
                print(&format!("Routing tree:\n{}", whole(&routes, 0).drawn()))
            }
            Self::Test(test) => test.run(),
        }
    }
}

impl File {
    fn routes(&self) -> anyhow::Result<RouteTree> {
        let name = self.config_file.display().to_string();
        read_routes(&name, &config::read_text(&self.config_file)?)
    }
}

/// Reads the routes of a configuration, whose secrets may be covered.
fn read_routes(name: &str, text: &str) -> anyhow::Result<RouteTree> {
    let config = AlertmanagerConfig::read(name, &text.replace(COVER, ANY_SECRET));
    let config = config.map_err(|mistake| anyhow::anyhow!(mistake.line))?;
    Ok(RouteTree::new(&config.route))
}

impl Test {
    fn run(self) -> anyhow::Result<()> {
        let routes = self.file.routes()?;
        let labels = labels(&self.labels).context("failed to parse labels")?;
        if self.tree {
            print(&format!("Matching routes:\n{}\n", matching(&routes, 0, &labels).drawn()))?;
        }
        let matches = routes.matches(&labels);
        let receivers: Vec<_> = matches.iter().map(|end| end.route.receiver.as_str()).collect();
        let receivers = receivers.join(",");
        print(&receivers)?;
        match self.expected {
            Some(expected) if expected != receivers => {
                bail!("expected receivers did not match resolved receivers: {expected}")
            }
            _ => Ok(()),
        }
    }
}

/// Reads `name=value` as amtool does, which takes quoted texts, too.
fn labels(texts: &[String]) -> anyhow::Result<Labels> {
    let mut pairs = Vec::with_capacity(texts.len());
    for text in texts {
        let matcher = read_one(text)?;
        ensure!(matcher.op() == MatchOp::Equal, "labels must be specified as key=value pairs");
        pairs.push((matcher.name().to_owned(), matcher.value().to_owned()));
    }
    Ok(Labels::from_pairs(pairs))
}

/// A route with all below it.
fn whole(routes: &RouteTree, index: usize) -> Branch {
    let route = &routes.nodes()[index];
    let continues = if route.continues { "  continue: true" } else { "" };
    Branch {
        text: format!("{}{continues}{}", conditions(route), receiver(route)),
        below: route.routes.iter().map(|route| whole(routes, *route)).collect(),
    }
}

/// A route with those below it that an alert goes through.
fn matching(routes: &RouteTree, index: usize, labels: &Labels) -> Branch {
    let route = &routes.nodes()[index];
    let mut below = Vec::new();
    for &next in &route.routes {
        if routes.nodes()[next].matchers.matches(labels) {
            below.push(matching(routes, next, labels));
            if !routes.nodes()[next].continues {
                break;
            }
        }
    }
    let receiver = if below.is_empty() { receiver(route) } else { String::new() };
    Branch { text: format!("{}{receiver}", conditions(route)), below }
}

fn conditions(route: &RouteNode) -> String {
    match route.matchers.is_empty() {
        true => "default-route".to_owned(),
        false => route.matchers.to_string(),
    }
}

fn receiver(route: &RouteNode) -> String {
    let grouping = match &route.group_by {
        GroupBy::All => "  grouping: [...]".to_owned(),
        GroupBy::Labels(names) if names.is_empty() => String::new(),
        GroupBy::Labels(names) => {
            let names: Vec<_> = names.iter().map(String::as_str).collect();
            format!("  grouping: [{}]", names.join(","))
        }
    };
    format!("  receiver: {}{grouping}", route.receiver)
}

impl Branch {
    /// Below a dot, as amtool draws trees.
    fn drawn(&self) -> String {
        let mut out = ".\n".to_owned();
        self.draw("", true, &mut out);
        out
    }

    fn draw(&self, indent: &str, is_last: bool, out: &mut String) {
        let (edge, below) =
            if is_last { ("└── ", "    ") } else { ("├── ", "│\u{a0}\u{a0} ") };
        out.extend([indent, edge, &self.text, "\n"]);
        let indent = format!("{indent}{below}");
        let last = self.below.len().saturating_sub(1);
        for (i, branch) in self.below.iter().enumerate() {
            branch.draw(&indent, i == last, out);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_configuration_that_was_downloaded_has_the_same_routes() {
        let text = "
global: {smtp_smarthost: 'a:25', smtp_from: a, smtp_auth_password: S, slack_api_url: 'http://a/S'}
route: {receiver: a, routes: [{receiver: b, matchers: [team=x]}]}
receivers:
- {name: a, slack_configs: [{channel: c}], webhook_configs: [{url: 'http://a/S'}]}
- {name: b, telegram_configs: [{bot_token: S, chat_id: 1}], email_configs: [{to: a}]}
";
        let config = AlertmanagerConfig::read("a.yml", text).unwrap();
        assert!(config.redacted().contains(COVER));
        let routes = read_routes("b.yml", config.redacted()).unwrap();
        let drawn = whole(&routes, 0).drawn();
        assert_eq!(drawn, whole(&RouteTree::new(&config.route), 0).drawn());
        assert!(drawn.contains("{team=\"x\"}  receiver: b"), "{drawn}");
    }

    /// What amtool prints was recorded from amtool 0.25, but for `grouping`, which later ones add.
    #[test]
    fn routes_are_drawn_as_amtool_draws_them() {
        let text = r#"
route:
  receiver: all
  group_by: [cluster, alertname]
  routes:
  - matchers: ['{owner="team-A"}', 'level!="critical"']
    receiver: a
    continue: true
    routes:
    - match_re: {env: "prod.*"}
      receiver: b
      group_by: ['...']
  - match: {owner: team-B}
    group_by: []
  - matchers: [owner=~"team-(A|C)"]
    receiver: c
receivers: [{name: all}, {name: a}, {name: b}, {name: c}]
"#;
        let routes = read_routes("alertmanager.yml", text).unwrap();
        expect_test::expect![[r#"
            .
            └── default-route  receiver: all  grouping: [alertname,cluster]
                ├── {level!="critical",owner="team-A"}  continue: true  receiver: a  grouping: [alertname,cluster]
                │   └── {env=~"^(?:prod.*)$"}  receiver: b  grouping: [...]
                ├── {owner="team-B"}  receiver: all
                └── {owner=~"team-(A|C)"}  receiver: c  grouping: [alertname,cluster]
        "#]]
        .assert_eq(&whole(&routes, 0).drawn().replace('\u{a0}', " "));
        let labels = labels(&["owner=team-A".to_owned(), r#"env="prod1""#.to_owned()]).unwrap();
        expect_test::expect![[r#"
            .
            └── default-route
                ├── {level!="critical",owner="team-A"}
                │   └── {env=~"^(?:prod.*)$"}  receiver: b  grouping: [...]
                └── {owner=~"team-(A|C)"}  receiver: c  grouping: [alertname,cluster]
        "#]]
        .assert_eq(&matching(&routes, 0, &labels).drawn().replace('\u{a0}', " "));
    }

    #[test]
    fn labels_are_names_with_values() {
        let error = |text: &str| labels(&[text.to_owned()]).unwrap_err().to_string();
        assert_eq!(error("owner!=x"), "labels must be specified as key=value pairs");
        assert_eq!(error("owner"), "bad matcher format: owner");
    }
}
