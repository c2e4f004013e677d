// Package driver runs one turn of a coding agent, and reports what it observed. It decides nothing
// about retries, budgets or merges.
//
// # Claude Code and Codex
//
//   - Command. Claude Code: "claude -p --output-format stream-json --verbose --include-partial-messages".
//     Codex: "codex exec --json -".
//   - Prompt. Claude Code: On stdin. A leading "/" gets a space before it, so that it is not a slash
//     command. Codex: On stdin. Codex accepts 1,048,576 characters.
//   - Next turn. Claude Code: "--resume ID". Codex: "resume ID".
//   - Login check. Claude Code: "claude auth status --json". Codex: "codex login status", or the env_key
//     of a custom provider.
//   - Final line. Claude Code: result without is_error. Codex: turn.completed.
//
// A turn without its final line has failed, even with exit code 0. Unknown lines are ignored.
//
// The login check makes no model call, so only the first turn shows whether the provider accepts a key. It
// runs without input in an empty directory, and fails only if the agent says that it is logged out and no
// key is configured. A wrapper script therefore need not know that command.
//
// # Permissions
//
//   - claude: "--permission-mode acceptEdits --allowedTools=Bash,mcp__quorate". Edits in the worktree,
//     Quorate's tools, and any shell command, with your rights.
//   - claude as a reviewer: "--permission-mode dontAsk --tools=Read,Grep,Glob --strict-mcp-config". Reads
//     files. No shell and no MCP tools, whatever your allow rules say.
//   - codex: "-s workspace-write --config=approval_policy=never". Reads any file. Commands can write to
//     the worktree and the temporary directory, and have no network.
//   - codex as a reviewer: "-s read-only --config=approval_policy=never". Reads any file. Commands cannot
//     write.
//
// Codex runs Quorate's hooks only after you have trusted them.
//
// A permission flag in --agent-args replaces the default of the same kind, but reviews do not get flags
// that allow tool calls. Flags that change the output format, the conversation or the directory are
// rejected, as are "--permission-mode plan" and "-s read-only", with which no task could be done.
//
// Denied tool calls do not stop a task. They appear in the log, the reviewer's prompt and the report;
// Codex mentions some only in its last message. Claude Code's AskUserQuestion becomes a question for you.
//
// # Cost
//
//   - claude during a turn: Tokens of each response. At its end: total_cost_usd, minus the conversation's
//     earlier turns.
//   - codex during a turn: Tokens of each response, from the session files in $CODEX_HOME/sessions,
//     including those of direct subagents. At its end: Tokens in turn.completed, minus the earlier turns.
//
// Tokens are priced with the cluster's built-in table of list prices, also under a subscription. Codex's
// model comes from its session file, its arguments or its config.toml.
//
//   - If the table lacks the model, the cost is unknown. Claude Code's own total needs no table.
//   - A cap is checked after each response. Claude Code also gets it as --max-budget-usd.
//   - With --ephemeral, Codex writes no session file, and a cap is checked only between turns.
//   - An interrupted turn is charged for the tokens that it had reported. Codex's fees for web searches
//     are not counted.
//
// # Usage limits and rejected keys
//
// The result depends on what the agent does:
//
//   - Ends with status 429, or reports a usage limit, a quota or an empty credit balance: A usage limit.
//   - Is about to wait for a minute or more before it retries after a limit: It is stopped; a usage limit
//     until that time.
//   - Ends with status 401, or gets it three times in a row: It is stopped; a login error.
//
// The reset time comes from Claude Code's rate_limit_event, or from the error's text, such as "try again
// at 9:24 PM" in the host's time zone. With an API key, Claude Code often gives none. The model's own
// messages are never taken for errors.
//
// # ACP agents
//
//   - Command. Gemini CLI: "gemini --acp --approval-mode=default". opencode: "opencode acp", with
//     --hostname and --port. Others: "/bin/sh -c CMD".
//   - Next turn. Gemini CLI: session/load. opencode: session/resume. Others: Either. Without them, each
//     turn gets the whole request.
//   - Cost. Gemini CLI: Tokens at the end of a turn, priced with the built-in table. opencode: Its own
//     figure, read every 2 s. Others: The session's total in usage_update, in USD.
//   - Usage limit. Gemini CLI: Error 429, usually without a reset time. opencode: A retry more than a
//     minute ahead, or the fourth after a limit. Others: Error 429, or an error that names a limit.
//   - "crew open". Gemini CLI: "gemini --resume ID". opencode: "opencode --session ID". Others: Not
//     available.
//   - Only the stop reason end_turn finishes a turn.
//   - A prompt that starts with "/" or "$" gets the prefix "Task: ", so that it is not a slash command.
//   - The login check opens a session and sends no prompt. It finds a missing Gemini key, but not a
//     rejected one. opencode opens a session without any login.
//   - To stop a turn, the crew sends session/cancel, and SIGTERM 3 seconds later.
//
// # ACP permission requests
//
//   - Read or search. In a task: Allowed. In a review: Allowed.
//   - Edit, move or delete files in the worktree, with symbolic links resolved, except .git. In a task:
//     Allowed. In a review: Denied.
//   - Run a command. In a task: Allowed, with your rights and no sandbox. In a review: Denied.
//   - Do anything else, such as fetch a page or call an MCP tool. In a task: Denied. In a review: Denied.
//
// The crew allows one call at a time, never "always", and reports each denial. It cannot stop a tool that
// the agent's own settings allow without a request. It changes no settings file:
//
//   - Gemini CLI gets GEMINI_CLI_TRUST_WORKSPACE=true, so it loads the repository's .gemini settings, with
//     their hooks and MCP servers. --approval-mode or --yolo in --agent-args replaces the default mode.
//   - opencode allows every tool by default. The crew sets OPENCODE_PERMISSION, which overrides your rules
//     for edits, web access, MCP tools and paths outside the worktree. Your rules for commands stay.
//     Subagents are denied, because ACP carries neither their requests nor their cost. The crew also turns
//     on experimental.continue_loop_on_deny, so that a denial does not end the turn.
//
// # Unknown costs and silent limits
//
//   - Gemini CLI reports no tokens for a turn that ends with an error or is stopped. Caps are checked only
//     between its turns, and long-context rates are not applied.
//   - opencode reports 0 for a model without a price, so a total of 0 counts as unknown.
//   - Another agent's total is taken as cumulative, unless it is lower after a load.
//
// At a usage limit, opencode waits and sends nothing over ACP. The crew therefore polls the HTTP server
// that "opencode acp" always starts, on a loopback port and with a random password. If you pass --port,
// --hostname or --mdns yourself, the turn fails after --silence instead.
//
// # Any program
//
// Stdout and stderr go to the task's log. The end of stdout, or else of stderr, is the agent's last
// message. A program that writes nothing for --silence is stopped. Before a run, the crew checks the
// line's syntax and that its first program exists, without running it.
//
// "quorate crew run --help" specifies the exit codes and the line of JSON that may end stdout.
//
// # Tests
//
//   - An ACP agent's permission request is allowed only once, and never for an edit outside the worktree or in a
//     review. Run "go test ./cmd/quorate/internal/crew/driver -run 'ACPPermissions|InsideWorktree'".
//   - A missing or invalid cost from an ACP agent or a --command program is unknown, not zero. Run
//     "go test ./cmd/quorate/internal/crew/driver -run 'ACPCost|CommandOutcomes'".
//   - A turn of Claude Code or Codex is finished only if its final line says so, and is charged once. Run
//     "go test ./cmd/quorate/internal/crew/driver -run 'Endings|EachTurnOnce'".
package driver
