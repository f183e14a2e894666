// Numbers for people.

const COUNT = new Intl.NumberFormat("en-US");

export function formatCount(count: number): string {
  return COUNT.format(count);
}

/** `1 rule`, `2 rules`, `2 series`. */
export function counted(count: number, one: string, many = `${one}s`): string {
  return `${formatCount(count)} ${count === 1 ? one : many}`;
}

export function formatBytes(bytes: number): string {
  const power = Math.max(0, Math.min(5, Math.floor(Math.log2(bytes) / 10)));
  const size = bytes / 1024 ** power;
  return `${Number(size.toFixed(size < 100 ? 1 : 0))} ${["B", "KiB", "MiB", "GiB", "TiB", "PiB"][power]}`;
}

/** A value of a graph, with at most `digits` digits that count: `1.235M`. */
export function formatValue(value: number, digits = 4): string {
  const size = Math.abs(value);
  const round = (number: number) => Number(number.toPrecision(digits));
  if (size === Infinity) return value > 0 ? "+Inf" : "-Inf";
  if (Number.isNaN(value) || value === 0) return String(value);
  if (size < 1e-4 || size >= 1e18) return round(value).toExponential();
  const power = Math.max(0, Math.floor(Math.log10(size) / 3));
  return `${round(value / 1000 ** power)}${["", "k", "M", "G", "T", "P", "E"][power]}`;
}
