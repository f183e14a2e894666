// Where the pages begin.

import { render } from "preact";
import { watchReadiness } from "./api/readiness";
import { followLinks } from "./shell/address";
import { listenToKeys } from "./shell/keys";
import { applyPreferences } from "./shell/preferences";
import { Shell } from "./shell/shell";

followLinks();
applyPreferences();
listenToKeys();
watchReadiness();
render(<Shell />, document.getElementById("app")!);
