// Deletes the files in dist whose source has been moved or deleted. tsc leaves them, and npm would pack them.
// The others stay, because running programs may use this folder during a build.

import { existsSync, readdirSync, rmSync } from "node:fs";
import { join } from "node:path";

for (const file of existsSync("dist") ? readdirSync("dist", { recursive: true }) : []) {
  const source = join("src", file.replace(/(\.d\.ts|\.js)$/, ".ts"));
  if (!existsSync(source)) rmSync(join("dist", file), { recursive: true, force: true });
}
