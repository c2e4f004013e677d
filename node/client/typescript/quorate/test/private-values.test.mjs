// The parts of a large value that has private members.

import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { splitValue } from "../dist/steps/private-values.js";

const join = (parts) => JSON.parse(Buffer.concat(parts.map(({ bytes }) => bytes)).toString());

for (const shown of [{ result: "Größe 😀" }, { result: undefined }, {}]) {
  for (const hidden of [{ changes: ["secret"] }, { changes: undefined }, undefined]) {
    test(`${JSON.stringify([shown, hidden])} is valid with and without its private parts`, () => {
      const parts = splitValue(shown, hidden, 5);
      assert.ok(parts.every(({ bytes }) => bytes.length <= 5));
      assert.equal(JSON.stringify(join(parts)), JSON.stringify({ ...shown, ...hidden }));
      assert.equal(JSON.stringify(join(parts.filter(({ isPrivate }) => !isPrivate))), JSON.stringify(shown));
    });
  }
}
