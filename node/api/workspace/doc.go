// Package workspace describes where a coding agent works, and the context that it hands off.
//
// A coding agent's hook stores a [Workspace] in its session's manifest and in its session task's input.
// Nodes read it to keep unfinished work within its repository, and reservations within their working
// tree. It is supplied by agents, so it never grants access.
//
// # Handoffs
//
// The hook saves the handoff context as the session task's checkpoint after every edit, command and
// answer, so a handoff also works when the agent cannot call tools. The special cases are:
//
//   - No receiver is named: The cluster picks a session in the same repository. It tries the next one
//     after 10 minutes without a response.
//   - The sender exits or reaches its limit before the offer is accepted: The task returns to the queue.
//     The receiver is notified, and its claim_task prefers that task.
//   - The sender had already stopped: "handoff give" leases the task under the name SENDER-stopped and
//     offers it. The offer lasts as long as that lease.
//   - The task is not handed off: claim_task gives the newest queued session task to a session in the same
//     repository.
//
// A session gets another repository's session task only if the sender names it as the receiver.
//
// # Handoff context
//
// claim_task returns the context as handoff, or as checkpoint if the task was never offered.
//
//   - task_description: All prompts in order, starting with those of earlier holders. If the sender wrote
//     a summary, this field has the summary and state_snapshot.request has the prompts. Limit: 32 KiB; the
//     first and the newest prompts are kept, and a "[cut: …]" note marks each gap.
//   - agent_memory.key_decisions: The last answer. Limit: 6 KiB.
//   - workspace_path: The working tree, as HOST:PATH.
//   - state_snapshot.diff: Uncommitted changes, including untracked files, as a patch for "git apply".
//     Limit: 32 KiB, or less after a long request; whole files only, the session's own first.
//   - state_snapshot.diff_omits: Changed files that are not in the diff, each with the reason. Limit: 20
//     names.
//   - state_snapshot.diff_alters: Files whose patch has [redacted] in place of the original text.
//   - state_snapshot.snapshot_ref: The ID of a commit with the exact changed files, except ignored files
//     and those with secrets. It stays in the sender's clone and has no ref, so Git does not push it, and
//     may prune it after two weeks.
//   - state_snapshot.transcript_path: The agent's own transcript, on the sender's host. It is not
//     uploaded.
//   - state_snapshot.files_modified, branch, last_commit: The edited files and the base of the diff.
//     Limit: 200 files, 8 KiB.
//
// The diff leaves out ignored files, binary files, untracked symbolic links, files with secrets, and files
// that only another session on the host has edited. If the agent was killed during an edit, the checkpoint
// can lack that edit. "handoff give" reads the tree again if you run it on the same host within 30
// minutes.
//
// # Redaction
//
// Other agents also see up to 200 characters of a prompt, as the reservation reason and the task
// description. The description comes from the first prompt that is more than a greeting or a confirmation.
//
// These secrets are replaced with [redacted] before the text is truncated, cached or sent:
//
//   - passwords in URLs and connection strings;
//   - values of names such as DB_PASSWORD=, STRIPE_KEY=, "apiKey": and --token;
//   - bearer tokens, Authorization and Cookie headers, JWTs and PEM private keys;
//   - keys with a known prefix, including those of Anthropic, OpenAI, Google, AWS, GitHub, GitLab, Slack,
//     Stripe, npm and Quorate.
//
// The content of these files is never shared:
//
//   - .env, .env.*, *.env, .envrc, .npmrc, .netrc, .pgpass, Terraform variables and state, and similar
//     files;
//   - keys and key stores, such as *.pem, *.key, *.p12 and id_rsa;
//   - files below .ssh, .aws, .kube, .docker and .gnupg;
//   - data files, such as JSON and YAML, with secret or credential in their path.
//
// Redaction also applies to commit subjects, and to the notes, errors, reservation reasons, handoff
// summaries and pitfalls that a model passes to an MCP tool. Inputs, results and a model's own checkpoints
// are stored unchanged.
//
// Redaction can also remove a harmless word from a prompt, such as the one after token: or Bearer, and the
// rest of a URL after a secret parameter.
package workspace
