package driver

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/quorate/quorate/cmd/quorate/internal/lazyregexp"
	"github.com/quorate/quorate/node/api/textfile"
)

// claude drives Claude Code in its print mode.
type claude struct {
	user   options
	maxUSD float64 // the user's own --max-budget-usd
	price  PriceFunc
}

var (
	claudeAliases = map[string]string{"--allowed-tools": "--allowedTools", "--disallowed-tools": "--disallowedTools",
		"-r": "--resume", "-c": "--continue", "-w": "--worktree", "-p": "--print", "--background": "--bg"}
	// claudeGrants are the flags that can allow a tool call. A review does not get them.
	claudeGrants = []string{"--permission-mode", "--dangerously-skip-permissions", "--allow-dangerously-skip-permissions",
		"--allowedTools", "--tools", "--mcp-config", "--permission-prompt-tool", "--chrome"}
	// claudeScopes are the other flags that affect permissions.
	claudeScopes = []string{"--disallowedTools", "--add-dir", "--settings", "--setting-sources", "--strict-mcp-config", "--restricted", "--bare", "--safe-mode"}
	// claudeLoginSetting matches the project settings that can supply a login.
	claudeLoginSetting = lazyregexp.New(`apiKeyHelper|ANTHROPIC_(API_KEY|AUTH_TOKEN)|CLAUDE_CODE_(USE_|OAUTH_TOKEN)`)
)

func newClaude(c Config) (Driver, error) {
	user, err := parseOptions("claude", c.Args, claudeAliases, "--output-format", "--input-format", "--resume", "--continue",
		"--session-id", "--worktree", "--bg", "--cloud")
	if err != nil {
		return nil, err
	}
	d := &claude{user: user.without("--max-budget-usd"), price: c.Price}
	if user.has("--max-budget-usd") {
		value := user.value("--max-budget-usd")
		if d.maxUSD, err = strconv.ParseFloat(value, 64); err != nil || !(d.maxUSD > 0) {
			return nil, fmt.Errorf("claude: --max-budget-usd is %q; it must be a positive number", value)
		}
	}
	return d, nil
}

// options returns the user's options with the default permissions.
func (d *claude) options(review bool) options {
	mode := func(name string) option {
		return option{"--permission-mode", name, []string{"--permission-mode", name}}
	}
	if review {
		// Allow rules in the user's settings cannot bring back a tool that is not in the list.
		return append(options{mode("dontAsk"), {"--tools", "", []string{"--tools=Read,Grep,Glob"}}, {"--strict-mcp-config", "", []string{"--strict-mcp-config"}}},
			d.user.without(claudeGrants...)...)
	}
	var all options
	if !d.user.has("--permission-mode", "--dangerously-skip-permissions") {
		all = append(all, mode("acceptEdits"))
	}
	if !d.user.has("--allowedTools") {
		all = append(all, option{"--allowedTools", "", []string{"--allowedTools=Bash,mcp__quorate"}})
	}
	return append(all, d.user...)
}

func (d *claude) Permissions(review bool) string {
	args := d.options(review).named(slices.Concat(claudeGrants, claudeScopes)...)
	may := "edits files in its worktree, runs any shell command with your rights, and calls Quorate's tools"
	switch {
	case review:
		return fmt.Sprintf("reads files, without shell commands or MCP tools (%s); the hooks in your Claude Code settings still run", args)
	case args.has("--dangerously-skip-permissions") || args.value("--permission-mode") == "bypassPermissions":
		may = "does anything with your rights, without permission checks"
	case d.user.has(claudeGrants...) || d.user.has("--disallowedTools", "--restricted", "--add-dir"):
		may = "does what these arguments allow"
	}
	return fmt.Sprintf("%s (%s); the permission rules, MCP servers and hooks in your Claude Code settings also apply", may, args)
}

func (d *claude) Check(ctx context.Context, dir string, env []string) error {
	if err := checkInstalled("claude", "@anthropic-ai/claude-code", env); err != nil {
		return err
	}
	if d.user.value("--permission-mode") == "plan" {
		return errors.New("claude cannot edit files with --permission-mode plan; remove it from --agent-args (a review is read-only anyway)")
	}
	// A version without this command rejects --json. Without that flag it would take the words for a prompt.
	missing, err := askLogin(ctx, env, "claude", "auth", "status", "--json")
	if err != nil || !missing || d.user.has("--settings") {
		return err
	}
	for _, name := range []string{"settings.json", "settings.local.json"} {
		if b, err := textfile.ReadFile(filepath.Join(dir, ".claude", name)); err == nil && claudeLoginSetting().Match(b) {
			return nil
		}
	}
	return errors.New("claude is not logged in; run `claude auth login`, or set ANTHROPIC_API_KEY")
}

func (d *claude) Interactive(conversation string) []string {
	if !conversationID().MatchString(conversation) {
		return nil
	}
	return []string{"claude", "--resume", conversation}
}

func (d *claude) Run(ctx context.Context, t Turn) Outcome {
	// Only the partial messages have a response's output tokens.
	args := []string{"-p", "--output-format", "stream-json", "--verbose", "--include-partial-messages"}
	if t.Conversation != "" {
		args = append(args, "--resume", t.Conversation)
	}
	if d.maxUSD > 0 && (t.MaxUSD <= 0 || d.maxUSD < t.MaxUSD) {
		t.MaxUSD = d.maxUSD
	}
	if t.MaxUSD > 0 { // it counts this run only
		args = append(args, "--max-budget-usd", strconv.FormatFloat(max(roundUSD(t.MaxUSD), 1e-9), 'f', -1, 64))
	}
	if strings.HasPrefix(t.Prompt, "/") {
		t.Prompt = " " + t.Prompt // "/clear the cart" is not a slash command
	}
	p := newClaudeStream(ctx, t, d.price)
	return p.run(ctx, append(args, d.options(t.Review).args()...), p)
}
