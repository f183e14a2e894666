// Waits for a condition instead of for a time.

import { setTimeout as pause } from "node:timers/promises";

/** Only a failing test waits this long, so it can suit the busiest machine. */
export const PATIENCE_MS = 120_000;

/** Tries until `check` does not throw, and returns what it returns. In the end its last error is the test's. */
export async function eventually<T>(check: () => T | Promise<T>): Promise<T> {
  const deadline = performance.now() + PATIENCE_MS;
  for (let pauseMs = 20; ; pauseMs = Math.min(2 * pauseMs, 300)) {
    try {
      return await check();
    } catch (error) {
      if (performance.now() > deadline) throw error;
    }
    await pause(pauseMs);
  }
}
