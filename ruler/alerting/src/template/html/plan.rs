//! Determines the context of each node before a template is executed, so that no value can influence how another one is
//! escaped. All branches are followed, and have to end in compatible contexts.

use std::collections::{BTreeMap, BTreeSet};

use super::context::{Context, Delimiter, Slash, State, UrlPart};
use super::escape::Escaper;
use super::scan::Scanner;
use crate::template::limits::{DEPTH_MAX, Limits, Meter};
use crate::template::syntax::{Branch, BranchKind, Call, Definition, Node, Pipeline};
use crate::template::{Definitions, TemplateError};

/// The context at the start of each node, by the node's address and the context in which its template is called.
/// Definitions are immutable and behind an `Arc`, so addresses are stable.
#[derive(Debug, Default)]
pub(in crate::template) struct Plan(BTreeMap<(usize, Context), Context>);

struct Planner<'t> {
    definitions: &'t Definitions,
    plan: Plan,
    /// The current template, and the context in which it is called.
    current: (&'t Definition, Context),
    /// The position of the last action in it.
    at: usize,
    /// Where templates end, by their name and start; `None` while one is being planned.
    ends: BTreeMap<(&'t str, Context), Option<Context>>,
    recursive: BTreeSet<(&'t str, Context)>,
    /// The contexts of `break` and `continue` in the innermost `range`.
    jumps: Vec<Context>,
    depth: usize,
    meter: Meter,
}

/// The context after some nodes; `None` if they always leave by `break` or `continue`.
type End = Result<Option<Context>, String>;

impl Plan {
    /// Fails where Go's `html/template` does.
    pub(in crate::template) fn new(
        root: &Definition,
        definitions: &Definitions,
    ) -> Result<Self, TemplateError> {
        let mut planner = Planner {
            definitions,
            plan: Self::default(),
            current: (root, Context::default()),
            at: 0,
            ends: BTreeMap::new(),
            recursive: BTreeSet::new(),
            jumps: Vec::new(),
            depth: 0,
            meter: Meter::new(Limits::ANALYSIS),
        };
        let problem = match planner.nodes(&root.body, Context::default()) {
            Ok(Some(end)) if end.state != State::Text => {
                "ends in an unclosed tag, comment, script or style".to_owned()
            }
            Ok(_) => return Ok(planner.plan),
            Err(problem) => problem,
        };
        let place = planner.current.0.source.place(planner.at);
        Err(TemplateError(format!("html/template: {place}: {problem}")))
    }

    pub(super) fn context(&self, entry: Context, node: &Node) -> Option<Context> {
        self.0.get(&(std::ptr::from_ref(node).addr(), entry)).copied()
    }
}

impl<'t> Planner<'t> {
    fn nodes(&mut self, nodes: &'t [Node], start: Context) -> End {
        if self.depth > DEPTH_MAX {
            return Err(format!("exceeded maximum template depth ({DEPTH_MAX})"));
        }
        self.depth += 1;
        let mut end = Some(start);
        for node in nodes {
            let Some(context) = end else { break };
            end = self.node(node, context)?;
        }
        self.depth -= 1;
        Ok(end)
    }

    fn node(&mut self, node: &'t Node, context: Context) -> End {
        let size = if let Node::Text(text) = node { text.len() } else { 0 };
        self.meter.step(size).map_err(|_| "the template is too complex")?;
        self.at = node.at().unwrap_or(self.at);
        // The first iteration of a loop decides.
        self.plan.0.entry((std::ptr::from_ref(node).addr(), self.current.1)).or_insert(context);
        match node {
            Node::Text(text) => {
                let mut scanner = Scanner::new(context);
                scanner.rewrite(text, &mut |_| {});
                scanner.flaw.map_or(Ok(Some(scanner.context)), Err)
            }
            Node::Action(pipeline) if pipeline.variables.is_empty() => {
                action(pipeline, context.at_value())
            }
            Node::Action(_) => Ok(Some(context)),
            Node::Branch(branch) => self.branch(branch, context),
            Node::Call(call) => self.call(call, context).map(Some),
            Node::Break | Node::Continue => {
                self.jumps.push(context);
                Ok(None)
            }
        }
    }

    fn branch(&mut self, branch: &'t Branch, start: Context) -> End {
        let end = if branch.kind == BranchKind::Range {
            match self.iteration(branch, start)? {
                Some(first) if first != start => {
                    let second = self.iteration(branch, first)?;
                    self.join(branch, Some(first), second)?
                }
                first => first,
            }
        } else {
            self.nodes(&branch.body, start)?
        };
        let otherwise = self.nodes(branch.otherwise.as_deref().unwrap_or_default(), start)?;
        self.join(branch, end, otherwise)
    }

    fn iteration(&mut self, branch: &'t Branch, start: Context) -> End {
        let outer = std::mem::take(&mut self.jumps);
        let end = self.nodes(&branch.body, start)?;
        let jumps = std::mem::replace(&mut self.jumps, outer);
        jumps.into_iter().try_fold(end, |end, jump| self.join(branch, end, Some(jump)))
    }

    fn join(&mut self, branch: &Branch, a: Option<Context>, b: Option<Context>) -> End {
        let (Some(a), Some(b)) = (a, b) else { return Ok(a.or(b)) };
        a.join(b).map(Some).ok_or_else(|| {
            self.at = branch.pipeline.at;
            format!("{{{{{}}}}} branches end in different contexts", branch.kind.word())
        })
    }

    fn call(&mut self, call: &'t Call, start: Context) -> Result<Context, String> {
        let (key, name) = ((&*call.name, start), promql::quote(&call.name));
        match self.ends.get(&key) {
            // From the second call on, Go assumes that a template ends where it starts. Links depend on that.
            Some(Some(end)) => return Ok(if start.join(*end).is_some() { start } else { *end }),
            Some(None) => {
                self.recursive.insert(key);
                return Ok(start);
            }
            None => {}
        }
        let definition =
            self.definitions.get(key.0).ok_or_else(|| format!("no such template {name}"))?;
        self.ends.insert(key, None);
        let caller = std::mem::replace(&mut self.current, (definition, start));
        self.at = 0;
        let end = self.nodes(&definition.body, start)?.unwrap_or(start);
        (self.current, self.at) = (caller, call.at);
        if end != start && self.recursive.contains(&key) {
            return Err(format!("cannot compute output context for template {name}"));
        }
        self.ends.insert(key, Some(end));
        Ok(end)
    }
}

fn action(pipeline: &Pipeline, context: Context) -> End {
    let mut escapers = pipeline.commands.iter().map(Escaper::called_by);
    let is_unquoted = context.state == State::Attribute && context.delimiter == Delimiter::Space;
    if escapers.next_back() == Some(Some(Escaper::HtmlFunction)) && is_unquoted {
        return Err("html is not allowed in an unquoted attribute".to_owned());
    }
    if escapers.any(|escaper| escaper.is_some()) {
        return Err("html and urlquery are allowed only at the end of a pipeline".to_owned());
    }
    match (context.state, context.url) {
        (State::Url | State::CssUrl(_) | State::CssString(_), UrlPart::Ambiguous) => {
            Err(format!("{{{{{pipeline}}}}} appears in an ambiguous context within a URL"))
        }
        (State::Script, _) => Ok(Some(Context { slash: Slash::Division, ..context })),
        _ => Ok(Some(context)),
    }
}
