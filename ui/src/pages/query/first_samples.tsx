// What the query page shows while there are no metrics: how to get samples into this node.

import { useEffect, useState } from "preact/hooks";
import { tenant } from "../../api/session";
import { useAnswer } from "../../api/use_answer";
import { CopyButton } from "../../parts/export";
import { Card } from "../../parts/layout";
import { useStore } from "../../store";
import { quote } from "../../text/labels";

const EVERY_MS = 3000;

export function FirstSamples() {
  const [round, setRound] = useState(0);
  // A node with sources needs no samples of its own, and a source may have to send all its samples to list one name.
  const isAlone = useAnswer<{ sources: unknown[] }>("api/v1/status/sources").answer?.value.sources.length === 0;
  const { answer } = useAnswer<string[]>(isAlone ? "api/v1/label/__name__/values?limit=1" : undefined, { round });
  const isEmpty = answer?.value.length === 0;
  useEffect(() => {
    if (!isEmpty) return;
    const timer = setTimeout(() => setRound(round + 1), EVERY_MS);
    return () => clearTimeout(timer);
  }, [answer]);
  const name = useStore(tenant);
  if (!isEmpty) return null;

  const urlOf = (path: string) => new URL(path, location.origin + location.pathname);
  const header = name ? `\n    headers: {X-Scope-OrgID: ${quote(name)}}` : "";
  const scrape = [
    "scrape_configs:",
    "  - job_name: varve",
    `    scheme: ${location.protocol.slice(0, -1)}`,
    `    metrics_path: ${urlOf("metrics").pathname}`,
    `    static_configs: [{targets: [${quote(location.host)}]}]`,
  ];
  return (
    <Card title="No samples received yet" aside={<span class="muted loading">Waiting for the first one…</span>}>
      <div class="columns">
        <Recipe
          title="Send them from Prometheus"
          text="Add this to its prometheus.yml, and reload it."
          yaml={`remote_write:\n  - url: ${urlOf("api/v1/write")}${header}`}
        />
        <Recipe
          title="Or scrape with Varve"
          text="Add this to the --config.file, and restart the node."
          yaml={scrape.join("\n")}
        />
      </div>
      <p class="muted">
        To try Varve first, run <code>varve demo</code>. It starts a cluster with months of metrics.
      </p>
    </Card>
  );
}

function Recipe({ title, text, yaml }: { title: string; text: string; yaml: string }) {
  return (
    <div class="stack">
      <div class="row apart">
        <h3>{title}</h3>
        <CopyButton label="Copy" text={() => yaml} />
      </div>
      <p>{text}</p>
      <pre>{yaml}</pre>
    </div>
  );
}
