// Reloading the token of a saved login.

import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { reloadToken, resolve } from "../dist/core/config.js";

const skip = process.platform === "darwin" && "macOS ignores XDG_CONFIG_HOME";

test("another cluster at the same address is ignored", { skip }, (t) => {
  const home = mkdtempSync(join(tmpdir(), "quorate-"));
  t.after(() => rmSync(home, { recursive: true }));
  mkdirSync(join(home, "quorate"));
  const { env } = process;
  process.env = { XDG_CONFIG_HOME: home, APPDATA: home };
  t.after(() => (process.env = env));
  const save = (name, token) => {
    const clusters = { [name]: { api: ["http://node.test:7700"], token } };
    writeFileSync(join(home, "quorate", "logins.json"), JSON.stringify({ last: name, clusters }));
  };
  for (const api of [undefined, "node.test:7700"]) {
    save("shop", "old");
    const settings = resolve({ api });
    save("shop", "new");
    assert.equal(reloadToken(settings), "new");
    save("bank", "new");
    assert.equal(reloadToken(settings), undefined);
  }
});
