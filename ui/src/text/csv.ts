// Tables as CSV (RFC 4180). Labels come from anybody who can send samples, so no cell may become a formula.
// core/model/src/csv.rs escapes the same texts.

export type Cell = string | number;

const NUMBER = /^[+-]?((\d+(\.\d*)?|\.\d+)(e[+-]?\d+)?|inf|infinity|nan)$/i;
const FORMULA = /^([\s\u0085]*[=+\-@＝＋－＠]|[\t\r\n])/;

export function formatCsv(rows: Cell[][]): string {
  return rows.map((row) => `${row.map(formatCell).join(",")}\r\n`).join("");
}

function formatCell(cell: Cell): string {
  const text = String(cell);
  if (NUMBER.test(text)) return text;
  // Quotes also keep a cell whole where a spreadsheet splits at semicolons.
  return `"${FORMULA.test(text) ? "'" : ""}${text.replaceAll('"', '""')}"`;
}
