package driver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/BurntSushi/toml"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/proc"
	"github.com/quorate/quorate/node/api/textfile"
)

// codex drives `codex exec`.
type codex struct {
	user  options // a --config option is named by the first part of its key
	price PriceFunc
}

const codexBypass = "--dangerously-bypass-approvals-and-sandbox"

var (
	codexAliases = map[string]string{"-c": "--config", "-m": "--model", "-s": "--sandbox", "-p": "--profile", "-C": "--cd",
		"--yolo": codexBypass, "--experimental-json": "--json"}
	// codexSandboxes and codexApprovals replace the default sandbox and the default approval policy.
	codexSandboxes = []string{"--sandbox", "sandbox_mode", "default_permissions", "--full-auto", "--approve-for-me", codexBypass}
	codexApprovals = []string{"approval_policy", "approvals_reviewer", "--full-auto", "--approve-for-me", codexBypass}
	// codexGrants are the options that can allow a tool call. A review does not get them.
	codexGrants = slices.Concat(codexSandboxes, codexApprovals, []string{"--add-dir", "sandbox_workspace_write", "sandbox_permissions", "permissions"})
	// codexScopes are the other options that affect permissions.
	codexScopes = []string{"--profile", "--trust", "--dangerously-bypass-hook-trust", "--ignore-rules", "--ignore-user-config"}
)

func newCodex(c Config) (Driver, error) {
	user, err := parseOptions("codex", c.Args, codexAliases, "--cd", "--worktree", "--cloud", "--remote", "--last")
	if err != nil {
		return nil, err
	}
	for i, o := range user {
		if key, value, ok := strings.Cut(o.value, "="); ok && o.name == "--config" {
			user[i].name, _, _ = strings.Cut(strings.TrimSpace(key), ".")
			user[i].value = strings.Trim(value, `"' `)
		}
	}
	return &codex{user.without("--json"), c.Price}, nil
}

// options returns the user's options with the default permissions.
func (d *codex) options(review bool) (all options) {
	user, sandbox := d.user, "workspace-write"
	if review {
		user, sandbox = user.without(codexGrants...), "read-only"
	}
	if !user.has(codexSandboxes...) {
		all = append(all, option{"--sandbox", sandbox, []string{"-s", sandbox}})
	}
	if !user.has(codexApprovals...) {
		// Otherwise an automatic reviewer in the user's settings could let commands out of the sandbox.
		all = append(all, option{"approval_policy", "never", []string{"--config=approval_policy=never"}})
	}
	return append(all, user...)
}

func (d *codex) Permissions(review bool) string {
	args := d.options(review).named(slices.Concat(codexGrants, codexScopes)...)
	may, settings := "reads any file, and edits files and runs commands in a sandbox that can write to its worktree and the temporary directory, without network",
		"writable roots, network access, command rules, MCP servers and hooks"
	switch {
	case review:
		may, settings = "reads any file, and runs commands in a read-only sandbox", "command rules, MCP servers and hooks"
	case args.has(codexBypass) || args.value("--sandbox", "sandbox_mode") == "danger-full-access":
		may, settings = "does anything with your rights, without a sandbox", "MCP servers and hooks"
	case d.user.has(codexGrants...):
		may = "does what these arguments allow"
	}
	return fmt.Sprintf("%s (%s); the %s in your Codex settings also apply", may, args, settings)
}

func (d *codex) Check(ctx context.Context, dir string, env []string) error {
	if err := checkInstalled("codex", "@openai/codex", env); err != nil {
		return err
	}
	if d.user.value("--sandbox", "sandbox_mode") == "read-only" {
		return errors.New("codex cannot edit files in a read-only sandbox; remove it from --agent-args (a review is read-only anyway)")
	}
	missing, err := askLogin(ctx, env, "codex", "login", "status")
	c, readable := d.config(dir, env)
	provider, set := c.Providers[c.Provider], func(name string) bool { return strings.TrimSpace(proc.Getenv(env, name)) != "" }
	switch {
	case err != nil || !readable || d.user.has("--oss", "model_providers", "openai_base_url"):
		return err
	case provider.EnvKey != "" && !set(provider.EnvKey):
		return fmt.Errorf("codex has no key for its provider %q; set %s", c.Provider, provider.EnvKey)
	case provider.EnvKey != "" || cmp.Or(c.Provider, "openai") != "openai" && !provider.OpenAILogin:
		return nil
	case missing && c.BaseURL == "" && !slices.ContainsFunc([]string{"CODEX_API_KEY", "OPENAI_API_KEY", "OPENAI_BASE_URL"}, set):
		return errors.New("codex is not logged in; run `codex login`, or set CODEX_API_KEY")
	}
	return nil
}

func (d *codex) Interactive(conversation string) []string {
	if !conversationID().MatchString(conversation) {
		return nil
	}
	return []string{"codex", "resume", conversation}
}

func (d *codex) Run(ctx context.Context, t Turn) Outcome {
	// --json comes last, because it ends a list of values. The subcommand accepts only some of the options.
	args := slices.Concat([]string{"exec"}, d.options(t.Review).args(), []string{"--json"})
	if t.Conversation != "" {
		args = append(args, "resume", t.Conversation)
	}
	c, _ := d.config(t.Dir, t.Env)
	p := newCodexStream(ctx, t, c, d.price)
	return p.run(ctx, append(args, "-"), p)
}

// codexConfig holds the settings of Codex that determine its login and its prices.
type codexConfig struct {
	Model     string
	Tier      string `toml:"service_tier"`
	Provider  string `toml:"model_provider"`
	BaseURL   string `toml:"openai_base_url"`
	Providers map[string]struct {
		EnvKey      string `toml:"env_key"`
		OpenAILogin bool   `toml:"requires_openai_auth"`
	} `toml:"model_providers"`
}

func codexHome(env []string) string {
	return cmp.Or(proc.Getenv(env, "CODEX_HOME"), filepath.Join(proc.Getenv(env, "HOME"), ".codex"))
}

// config reads the settings in Codex's order of precedence, and reports whether all files could be parsed.
func (d *codex) config(dir string, env []string) (c codexConfig, readable bool) {
	files := []string{"/etc/codex/config.toml"}
	if !d.user.has("--ignore-user-config") {
		files = append(files, filepath.Join(codexHome(env), "config.toml"))
	}
	if profile := d.user.value("--profile"); profile != "" {
		files = append(files, filepath.Join(codexHome(env), profile+".config.toml"))
	}
	readable = true
	for _, name := range append(files, filepath.Join(dir, ".codex", "config.toml")) {
		if b, err := textfile.ReadFile(name); err == nil && toml.Unmarshal(b, &c) != nil {
			readable = false
		}
	}
	c.Model = cmp.Or(d.user.value("--model"), d.user.value("model"), c.Model)
	c.Tier = cmp.Or(d.user.value("service_tier"), c.Tier)
	c.Provider = cmp.Or(d.user.value("model_provider"), c.Provider)
	return c, readable
}
