//! Finds values that are printed where nothing can be escaped, before a mail has to be sent. Each branch is followed, so
//! that a place is known by all ways that lead to it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::Place;
use crate::template::functions::Problem;
use crate::template::limits::DEPTH_MAX;
use crate::template::syntax::{Branch, BranchKind, Definition, Node};
use crate::template::{Definitions, TemplateError};

/// Where one may be.
type Places = BTreeSet<Place>;

struct Check<'t> {
    definitions: &'t Definitions,
    /// Where templates end, by name and the place that they begin at.
    ends: BTreeMap<(Arc<str>, Place), Places>,
    /// Those that this round has been through.
    seen: BTreeSet<(Arc<str>, Place)>,
    /// Whether this round has found more ends.
    is_new: bool,
    /// Where `break` and `continue` have left each `range` around.
    jumps: Vec<Places>,
    depth: usize,
}

/// Checks a template, and those that it calls.
pub(in crate::template) fn check(
    root: &Definition,
    definitions: &Definitions,
) -> Result<(), TemplateError> {
    let mut check = Check {
        definitions,
        ends: BTreeMap::new(),
        seen: BTreeSet::new(),
        is_new: true,
        jumps: Vec::new(),
        depth: 0,
    };
    // Templates may call themselves: what they come to is known in the end.
    while std::mem::take(&mut check.is_new) {
        check.seen.clear();
        check.nodes(root, &root.body, Places::from([Place::default()]))?;
    }
    Ok(())
}

impl Check<'_> {
    fn nodes(
        &mut self,
        definition: &Definition,
        nodes: &[Node],
        mut places: Places,
    ) -> Result<Places, TemplateError> {
        for node in nodes {
            places = match node {
                Node::Text(text) => {
                    places.into_iter().map(|place| place.after(text, &mut |_, _| {})).collect()
                }
                Node::Action(pipeline) if pipeline.variables.is_empty() => {
                    let checked = places.iter().try_for_each(|place| place.check());
                    checked.map_err(|problem| error(definition, node, &problem))?;
                    places
                }
                // It prints nothing.
                Node::Action(_) => places,
                Node::Branch(branch) => self.branch(definition, branch, places)?,
                Node::Call(call) => {
                    let mut ends = Places::new();
                    for place in places {
                        ends.extend(self.call(&(Arc::clone(&call.name), place))?);
                    }
                    ends
                }
                Node::Break | Node::Continue => {
                    if let Some(jumps) = self.jumps.last_mut() {
                        jumps.extend(places);
                    }
                    return Ok(Places::new());
                }
            };
        }
        Ok(places)
    }

    fn branch(
        &mut self,
        definition: &Definition,
        branch: &Branch,
        places: Places,
    ) -> Result<Places, TemplateError> {
        self.enter(definition, branch.pipeline.at)?;
        let ends = self.branch_ends(definition, branch, places)?;
        self.depth -= 1;
        Ok(ends)
    }

    fn branch_ends(
        &mut self,
        definition: &Definition,
        branch: &Branch,
        places: Places,
    ) -> Result<Places, TemplateError> {
        let mut ends = match &branch.otherwise {
            Some(otherwise) => self.nodes(definition, otherwise, places.clone())?,
            None => places.clone(),
        };
        if branch.kind != BranchKind::Range {
            ends.extend(self.nodes(definition, &branch.body, places)?);
            return Ok(ends);
        }
        // Each round may begin where one has ended.
        let mut starts = places;
        loop {
            self.jumps.push(Places::new());
            let mut found = self.nodes(definition, &branch.body, starts.clone())?;
            found.extend(self.jumps.pop().unwrap_or_default());
            ends.extend(found.iter().copied());
            let known = starts.len();
            starts.extend(found);
            if starts.len() == known {
                return Ok(ends);
            }
        }
    }

    /// Goes one level deeper.
    fn enter(&mut self, definition: &Definition, at: usize) -> Result<(), TemplateError> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            let place = definition.source.place(at);
            let problem = format!("exceeded maximum template depth ({DEPTH_MAX})");
            return Err(TemplateError(format!("template: {place}: {problem}")));
        }
        Ok(())
    }

    /// Where the template ends that `call` names, from the place that it has.
    fn call(&mut self, call: &(Arc<str>, Place)) -> Result<Places, TemplateError> {
        let Some(definition) = self.definitions.get(&call.0).cloned() else {
            // Executing it will say so.
            return Ok(Places::from([call.1]));
        };
        if self.seen.insert(call.clone()) {
            self.enter(&definition, 0)?;
            let ends = self.nodes(&definition, &definition.body, Places::from([call.1]))?;
            self.depth -= 1;
            if self.ends.get(call) != Some(&ends) {
                self.is_new = true;
                self.ends.insert(call.clone(), ends);
            }
        }
        Ok(self.ends.get(call).cloned().unwrap_or_default())
    }
}

fn error(definition: &Definition, node: &Node, problem: &Problem) -> TemplateError {
    let place = definition.source.place(node.at().unwrap_or(0));
    let problem = match problem {
        Problem::Failure(problem) => problem,
        Problem::Query(expression) => &**expression,
    };
    TemplateError(format!("template: {place}: {node}: {problem}"))
}
