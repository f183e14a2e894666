// The entry point of the dashboards' bundle: the list, or the dashboard that the URL names.

import { useErrorBoundary } from "preact/hooks";
import { useAnswer } from "../api/use_answer";
import { DashboardView } from "../pages/dashboards/dashboard";
import { DashboardList } from "../pages/dashboards/list";
import type { DashboardFile } from "../pages/dashboards/model/schema";
import { useBundle } from "../parts/bundle";
import { Loaded, Notice } from "../parts/notice";
import { useParameter } from "../shell/address";

export function Dashboards() {
  const uid = useParameter("uid");
  return uid ? <OneDashboard key={uid} uid={uid} /> : <DashboardList />;
}

function OneDashboard({ uid }: { uid: string }) {
  const asked = useAnswer<DashboardFile>(`api/v1/dashboards/${encodeURIComponent(uid)}`);
  // The plot would otherwise load only after the first result, and wait behind the other queries.
  useBundle(() => import("../lazy/plot"));
  const [error] = useErrorBoundary();
  if (error)
    return (
      <Notice tone="bad" title={`The file of the dashboard "${uid}" is invalid.`}>
        {String(error)}
      </Notice>
    );
  if (asked.failure?.id === "err-varve-no-such-dashboard") {
    return (
      <>
        <Notice tone="warn" title={`This node has no dashboard with the UID "${uid}".`} />
        <DashboardList />
      </>
    );
  }
  return <Loaded asked={asked}>{(file) => <DashboardView file={file} uid={uid} />}</Loaded>;
}
