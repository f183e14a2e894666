// Evaluates the operands of a query one at a time, and finds where the series of an empty one get lost.

import { asFailure, type Failure } from "../../api/failure";
import { type Labels, labelValue } from "../../text/labels";
import {
  dataOperandsOf,
  type Expr,
  formatExpr,
  formatNames,
  formatSelectorMatcher,
  hasSeries,
  isSelector,
  type Matching,
  operandsOf,
  type Selector,
  withoutParentheses,
} from "./syntax_tree";

export const QUERIES_MAX = 20;
export const SERIES_MAX = 1000;

export interface Operand {
  node: Expr;
  /** Nothing if it was not evaluated. */
  series?: Labels[];
  /** It has more than `SERIES_MAX` series. */
  isTruncated?: boolean;
  /** The reason why it cannot be evaluated, such as duplicate series in a join. */
  error?: string;
  operands: Operand[];
}

export interface Diagnosis {
  root: Operand;
  isComplete: boolean;
  /** Why it ended early, unless it reached `QUERIES_MAX`. */
  failure?: Failure;
}

/** Returns the series of an instant query, and more than `SERIES_MAX` only if there are more. */
type Evaluate = (query: string) => Promise<Labels[]>;

/** Evaluates the operands of a query that is known to be empty, and in turn those of each empty operand. */
export function diagnose(tree: Expr, evaluate: Evaluate): Promise<Diagnosis> {
  return evaluateTree({ node: withoutParentheses(tree), series: [], operands: [] }, evaluate);
}

/** Evaluates any query and all of its operands. The tree is complete even if the evaluation ends early. */
export function evaluateOperands(tree: Expr, evaluate: Evaluate): Promise<Diagnosis> {
  const unfold = (node: Expr): Operand => ({ node, operands: dataOperandsOf(node).map(unfold) });
  return evaluateTree(unfold(withoutParentheses(tree)), evaluate);
}

/** Goes through the tree level by level, and adds the operands of each empty leaf. */
async function evaluateTree(root: Operand, evaluate: Evaluate): Promise<Diagnosis> {
  const queue = [root];
  let queries = 0;
  for (const operand of queue) {
    const { node } = operand;
    if (!operand.series && hasSeries(node)) {
      if (++queries > QUERIES_MAX) return { root, isComplete: false };
      try {
        const series = await evaluate(instantQuery(node));
        operand.series = series.slice(0, SERIES_MAX);
        operand.isTruncated = series.length > SERIES_MAX;
      } catch (error) {
        const failure = asFailure(error);
        if (failure.status !== 422) return { root, isComplete: false, failure };
        operand.error = failure.message;
      }
    }
    if (operand.series?.length === 0 && operand.operands.length === 0) {
      const nodes = isSelector(node) ? wholeMetric(node) : operandsOf(node);
      operand.operands = nodes.map((node) => ({ node, operands: [] }));
    }
    queue.push(...operand.operands);
  }
  return { root, isComplete: true };
}

/** The selector with only its metric name, if it has one and other matchers. */
function wholeMetric(node: Selector): Expr[] {
  const matchers = node.matchers.filter(({ name, type }) => name === "__name__" && type === "=");
  return matchers.length > 0 && matchers.length < node.matchers.length ? [{ ...node, matchers }] : [];
}

/** Of a range, only the labels are needed, and not all samples. */
function instantQuery(node: Expr): string {
  if (node.type === "matrixSelector") node = { ...node, anchored: false, smoothed: false };
  else if (node.type !== "subquery") return formatExpr(node);
  return `last_over_time(${formatExpr(node)})`;
}

/** The distinct values of a label, where the empty one stands for series without it. */
export function valuesOf(series: Labels[], name: string): string[] {
  return [...new Set(series.map((labels) => labelValue(labels, name)))].sort();
}

export function namesOf(series: Labels[]): string[] {
  return [...new Set(series.flatMap(Object.keys))].filter((name) => name !== "__name__").sort();
}

export interface Cause {
  text: string;
  /** The labels that fail to match. */
  names?: string[];
  /** A modifier with which series would match. */
  modifier?: string;
}

const NEEDS_TWO_SAMPLES = /^(i?rate|increase|i?delta|deriv|predict_linear|double_exponential_smoothing)$/;

/** Why a node is empty, unless an empty or unknown operand explains it. */
export function causeOf({ node, series, operands: all }: Operand): Cause | undefined {
  const operands = all.filter((operand) => hasSeries(operand.node));
  if (series?.length !== 0 || operands.some((operand) => !operand.series?.length)) return undefined;
  const [left = [], right = []] = operands.map((operand) => operand.series);
  if (isSelector(node)) return selectorCause(node, left);
  if (node.type === "binaryExpr") {
    if (node.op === "unless") return { text: "Each series on the left has a match on the right." };
    const mismatch = node.matching && mismatchOf(node.matching, left, right);
    if (mismatch) return mismatch;
    if (/^([=!<>]=|[<>])$/.test(node.op) && !node.bool) return { text: "No value passes the comparison." };
  }
  if (node.type === "call" && NEEDS_TWO_SAMPLES.test(node.func.name))
    return { text: `${node.func.name} needs two samples of a series in the range. Try a longer range.` };
  if (node.type === "call" && node.func.name.startsWith("histogram_"))
    return { text: "The operand has no native histograms, or classic ones without the le label." };
  return operands.length > 0 ? { text: "This operation returns nothing for the series of its operands." } : undefined;
}

/** The name in a selector that has no series even without its other matchers. */
export function missingName({ node, series, operands }: Operand): string | undefined {
  if (!isSelector(node) || series?.length !== 0 || operands.length > 0) return undefined;
  return node.matchers.find(({ name, type }) => name === "__name__" && type === "=")?.value;
}

/** `series` are those of the whole metric. Regular expressions differ in a browser, so they are not run here. */
function selectorCause({ matchers }: Selector, series: Labels[]): Cause {
  if (series.length === 0) return { text: "No series has a sample at this time. Check the name and the time." };
  const others = matchers.filter(({ name }) => name !== "__name__");
  const failing = others.filter(
    ({ name, type, value }) =>
      !type.endsWith("~") && valuesOf(series, name).every((it) => (it === value) !== (type === "=")),
  );
  const suspects = failing.length > 0 ? failing : others;
  const list = suspects.map(formatSelectorMatcher).join(failing.length > 0 ? " or " : " and ");
  return { text: `The metric has no series with ${list}.`, names: [...new Set(suspects.map(({ name }) => name))] };
}

/** Nothing if some series match. */
function mismatchOf({ on, labels, card }: Matching, left: Labels[], right: Labels[]): Cause | undefined {
  const keys = (series: Labels[], names: string[]) =>
    new Set(series.map((one) => JSON.stringify(names.map((name) => labelValue(one, name)))));
  const haveMatch = (names: string[]) => {
    const others = keys(right, names);
    return [...keys(left, names)].some((key) => others.has(key));
  };
  const compared = on ? labels : namesOf([...left, ...right]).filter((name) => !labels.includes(name));
  if (haveMatch(compared)) return undefined;
  const names = compared.filter((name) => !haveMatch([name]));
  if (names.length === 0)
    return { text: "Both sides share values of each label, but no combination of them.", names: compared };
  const cause = { text: "No series on the left has the same labels as one on the right.", names };
  const shared = compared.filter((name) => !names.includes(name));
  if (!haveMatch(shared)) return cause;
  const [isManyLeft, isManyRight] = [left, right].map((series) => keys(series, shared).size < series.length);
  const isSetOperation = card === "many-to-many";
  if (isManyLeft && isManyRight && !isSetOperation) return cause;
  const group = isSetOperation ? "" : isManyLeft ? " group_left ()" : isManyRight ? " group_right ()" : "";
  return { ...cause, modifier: `on ${formatNames(shared)}${group}` };
}
