// The values of `/api/v1/user_limits`, in which 0 usually means that there is no limit.

const ZERO_MEANINGS: Record<string, string> = {
  ingestion_burst_size: "10s of the rate",
  ingestion_burst_factor: "not set",
  out_of_order_time_window: "not set",
  alertmanager_max_alerts_count: "by available memory",
  max_global_exemplars_per_user: "0",
  cardinality_analysis_max_results: "0",
  label_values_max_cardinality_label_names_per_request: "0",
};

export function formatLimit(name: string, value: unknown): string {
  return value === 0 || value === "0s" ? (ZERO_MEANINGS[name] ?? "unlimited") : JSON.stringify(value);
}
