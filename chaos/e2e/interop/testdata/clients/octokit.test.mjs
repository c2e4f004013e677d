// Uses the mock of github_test.go through the credential proxy. Arguments: base URL, Quorate token.
import assert from "node:assert/strict";
import process from "node:process";
import { Octokit } from "@octokit/rest";

const [baseUrl, auth] = process.argv.slice(2);
const octokit = new Octokit({ baseUrl, auth });
const repo = { owner: "o", repo: "r" };
const requested = [];
octokit.hook.after("request", (response) => { requested.push(response.url); });

const issues = await octokit.paginate(octokit.rest.issues.listForRepo, repo);
assert.deepEqual(issues.map((issue) => issue.number), [1, 2, 3]);

const created = await octokit.rest.issues.create({ ...repo, title: "new" });
assert.equal(created.status, 201);
assert.equal(created.headers.location, "https://web.example/o/r/issues/4");

const file = await octokit.rest.repos.getContent({ ...repo, path: "docs/a.md" });
assert.equal(file.data.path, "docs/a.md");

const archive = await octokit.rest.repos.downloadTarballArchive({ ...repo, ref: "main" });
assert.equal(new TextDecoder().decode(archive.data), "archive");

assert.deepEqual(requested.filter((url) => !url.startsWith(baseUrl)), []);
