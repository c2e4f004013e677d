// Package connect configures coding agents to use a cluster, and restores their settings. It also
// installs the git pre-commit hook and the user services that run a personal cluster and the local
// proxy.
//
// A settings file is backed up and the change is recorded before the file is modified, so Disconnect
// can restore every byte even after a crash. Symbolic links are followed and kept. Read-only files and
// other users' files are never modified, and Connect fails at its end if it has skipped a file.
//
// # Model calls through the proxy
//
// With --through-proxy, these settings point each agent at the credential proxy:
//   - Claude Code: env.ANTHROPIC_BASE_URL and apiKeyHelper in ~/.claude/settings.json.
//   - Codex: the model provider quorate in ~/.codex/config.toml.
//   - opencode: provider.anthropic.options in ~/.config/opencode/opencode.json.
//   - Gemini CLI: none; "quorate connect" prints the command to start it with.
//
// Each agent uses its own Quorate token as its API key. Claude Code, Codex and Gemini CLI get the token from "quorate
// local --key". opencode reads it from a file that only you can read.
//
// If nothing responds at the --local address, "quorate connect" installs "quorate local" as a user service that starts
// at login, or else prints the command. If another provider is configured, the command only prints the lines to add.
//
// # Settings files
//
//   - Claude Code: MCP in ~/.claude.json, hooks in ~/.claude/settings.json.
//   - Codex: MCP in ~/.codex/config.toml, hooks in ~/.codex/hooks.json.
//   - Antigravity: MCP in ~/.gemini/config/mcp_config.json, hooks in ~/.gemini/config/hooks.json.
//   - Gemini CLI: MCP in ~/.gemini/settings.json, hooks in the same file.
//   - Cursor: MCP in ~/.cursor/mcp.json, hooks in ~/.cursor/hooks.json.
//   - opencode: MCP in ~/.config/opencode/opencode.json, hooks in ~/.config/opencode/plugins/quorate.js.
//
// Without systemd or launchd, as in a container, "quorate connect" prints the command that starts the
// node.
package connect
