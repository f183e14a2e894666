// The boxes that pages are made of.

import type { ComponentChildren } from "preact";

export type Tone = "good" | "warn" | "bad" | "info" | "plain";

interface CardProps {
  title: ComponentChildren;
  /** Stands beside the title. */
  aside?: ComponentChildren;
  children: ComponentChildren;
}

export function Card({ title, aside, children }: CardProps) {
  return (
    <section class="card">
      <div class="card-head">
        <h2>{title}</h2>
        {aside && <div class="row">{aside}</div>}
      </div>
      {children}
    </section>
  );
}

interface FoldProps {
  title: string;
  badges: ComponentChildren;
  isOpen: boolean;
  onToggle: (isOpen: boolean) => void;
  children: ComponentChildren;
}

/** A section that collapses, in a card with the class `folds`. */
export function Fold({ title, badges, isOpen, onToggle, children }: FoldProps) {
  return (
    <div>
      <h2>
        <button class="fold" aria-expanded={isOpen} onClick={() => onToggle(!isOpen)}>
          <span class="text">{title}</span>
          {badges}
        </button>
      </h2>
      {isOpen && <div class="stack">{children}</div>}
    </div>
  );
}

export function Badge({ tone, children }: { tone: Tone; children: ComponentChildren }) {
  return <span class={`badge ${tone}`}>{children}</span>;
}

export type Fact = readonly [name: string, value: ComponentChildren];

/** Names with their values; as `tiles`, the few numbers at the top of a page. */
export function Facts({ facts, tiles }: { facts: Fact[]; tiles?: boolean }) {
  return (
    <dl class={tiles ? "tiles" : "facts"}>
      {facts.map(([name, value]) => (
        <div>
          <dt>{name}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  );
}

export function Empty({ children }: { children: ComponentChildren }) {
  return <p class="empty">{children}</p>;
}

/** A part of a whole, beside a number that says the same. */
export function Bar({ share }: { share: number }) {
  return (
    <span class="bar">
      <span style={{ width: `${Math.min(100, 100 * share || 0)}%` }} />
    </span>
  );
}
