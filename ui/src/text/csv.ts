// Tables as CSV (RFC 4180). Labels come from anybody who can send samples, so no cell may become a formula.

export type Cell = string | number;

const NUMBER = /^[+-]?\d+(\.\d+)?(e[+-]?\d+)?$/i;
const FORMULA = /^(\s*[=+\-@＝＋－＠]|[\t\r\n])/;

export function formatCsv(rows: Cell[][]): string {
  return rows.map((row) => `${row.map(formatCell).join(",")}\r\n`).join("");
}

function formatCell(cell: Cell): string {
  const text = String(cell);
  if (NUMBER.test(text)) return text;
  // Quotes also keep a cell whole where a spreadsheet splits at semicolons.
  return `"${FORMULA.test(text) ? "'" : ""}${text.replaceAll('"', '""')}"`;
}
