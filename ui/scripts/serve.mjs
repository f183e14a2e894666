// Serves dist the way a node does, and passes all other requests on to a node, so that a change needs no Rust build.

import { readFileSync } from "node:fs";
import { createServer, request as send } from "node:http";
import { extname, join } from "node:path";
import { ROOT } from "./bundle.mjs";

export const POLICY =
  "default-src 'self'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'; object-src 'none'";

const PAGE_NAMES =
  "query|graph|dashboards|explore|cardinality|queries|alerts|silences|rules|targets|cluster|sources|archive|status";

const PAGE = new RegExp(`^(/[\\w-]+)?/(${PAGE_NAMES})$`);
const ASSET = /\/(assets\/((app|shared|dashboards|explore|editor|plot)\.js|app\.css|icon\.svg|licenses\.txt))$/;
const TYPES = {
  ".html": "text/html",
  ".js": "text/javascript",
  ".css": "text/css",
  ".svg": "image/svg+xml",
  ".txt": "text/plain",
};

/**
 * @param {string} nodeUrl
 * @param {number} port on the loopback interface; 0 takes a free one
 * @returns {Promise<import("node:http").Server>}
 */
export function serve(nodeUrl, port) {
  const server = createServer((request, response) => {
    const path = request.url.split("?")[0];
    const file = PAGE.test(path) ? "index.html" : path.match(ASSET)?.[1];
    if (path === "/") {
      response.writeHead(302, { location: "query" }).end();
    } else if (file) {
      const type = `${TYPES[extname(file)]}; charset=utf-8`;
      response.writeHead(200, { "content-type": type, "content-security-policy": POLICY });
      response.end(readFileSync(join(ROOT, "dist", file)));
    } else {
      passOn(nodeUrl, request, response);
    }
  });
  return new Promise((resolve) => server.listen(port, "127.0.0.1", () => resolve(server)));
}

function passOn(nodeUrl, request, response) {
  const { url: path, method, headers } = request;
  const passed = send(nodeUrl, { path, method, headers, agent: false }, (answer) => {
    answer.on("error", () => response.destroy()).pipe(response.writeHead(answer.statusCode, answer.headers));
  });
  // Each side learns of the other's end as it would without this server between them.
  passed.on("error", () => response.destroy());
  response.on("close", () => passed.destroy());
  request.pipe(passed);
}
