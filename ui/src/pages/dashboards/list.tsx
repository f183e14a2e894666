// The list of dashboards, by folder. The node's warnings name unreadable files and repeated UIDs.

import { withParameters } from "../../api/request";
import { useAnswer } from "../../api/use_answer";
import { Bounded } from "../../parts/bounded";
import { Search } from "../../parts/fields";
import { Badge, Card, Empty } from "../../parts/layout";
import { Loaded } from "../../parts/notice";
import { useParameter } from "../../shell/address";
import { isFound } from "../../text/search";
import { groupBy } from "./model/frames";
import { dashboardUrl } from "./model/links";
import { BUNDLED_METRICS, hasBundledData } from "./model/requirements";

const RECENT_SECONDS = 6 * 3600;

export interface Summary {
  uid: string;
  title: string;
  description: string;
  tags: string[];
  file: string;
  bundled: boolean;
}

export const useSummaries = () => useAnswer<Summary[]>("api/v1/dashboards");

const folderOf = ({ file }: Summary) => file.split("/").slice(0, -1).join(" / ") || "General";

/** Which of the metrics that the bundled dashboards need have recent samples. */
function useExistingMetrics() {
  const pathAt = (nowMs: number) =>
    withParameters("api/v1/label/__name__/values", {
      start: Math.floor(nowMs / 1000) - RECENT_SECONDS,
      "match[]": BUNDLED_METRICS,
    });
  return useAnswer<string[]>("api/v1/label/__name__/values", { pathAt });
}

export function DashboardList() {
  const search = useParameter("search");
  const summaries = useSummaries();
  const existing = useExistingMetrics().answer?.value;
  // The list must not depend on a query, which can fail or be slow.
  const lacksData = ({ uid, bundled }: Summary) => bundled && !!existing && !hasBundledData(uid, existing);
  const show = (all: Summary[]) => {
    const found = all
      .filter(({ title, description, file, tags }) => isFound(search, title, description, file, ...tags))
      .sort(
        (a, b) =>
          +a.bundled - +b.bundled ||
          +lacksData(a) - +lacksData(b) ||
          folderOf(a).localeCompare(folderOf(b)) ||
          a.title.localeCompare(b.title),
      );
    if (found.length === 0) return <Empty>No dashboard matches.</Empty>;
    return (
      <Bounded items={[...groupBy(found, folderOf)]} portion={50} noun="folders">
        {([name, summaries]) => <Folder key={name} name={name} summaries={summaries} lacksData={lacksData} />}
      </Bounded>
    );
  };
  return (
    <>
      <div class="row apart">
        <Search label="Search dashboards" />
        <a href="docs/operations/web.md#add-your-own" target="_blank">
          Add your Grafana dashboards
        </a>
      </div>
      <Loaded asked={summaries}>{show}</Loaded>
    </>
  );
}

interface FolderProps {
  name: string;
  summaries: Summary[];
  lacksData: (summary: Summary) => boolean;
}

function Folder({ name, summaries, lacksData }: FolderProps) {
  return (
    <Card title={name} aside={summaries.every(({ bundled }) => bundled) && <Badge tone="plain">bundled</Badge>}>
      <div class="dashboard-list">
        <Bounded items={summaries} portion={100} noun="dashboards">
          {(summary) => (
            <a key={summary.uid} href={dashboardUrl(summary.uid)}>
              <strong>{summary.title}</strong> {lacksData(summary) && <Badge tone="plain">no data</Badge>}
              <small>{summary.description.replaceAll("`", "") || summary.file}</small>
            </a>
          )}
        </Bounded>
      </div>
    </Card>
  );
}
