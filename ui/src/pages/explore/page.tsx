// The Explore page. Its code is a separate bundle, which loads on the first visit.

import { useBundle } from "../../parts/bundle";

export function ExplorePage() {
  const [bundle, standIn] = useBundle(() => import("../../lazy/explore"));
  return bundle ? <bundle.Explore /> : <>{standIn}</>;
}
