package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/term"

	"github.com/quorate/quorate/cmd/quorate/internal/coding"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/authority"
	"github.com/quorate/quorate/node/client"
)

// whichAgents holds the arguments shared by connect and disconnect.
type whichAgents struct {
	Agent   []string `arg:"" optional:"" enum:"claude-code,codex,antigravity,gemini-cli,cursor,opencode" help:"Coding agents: claude-code, codex, antigravity, gemini-cli, cursor or opencode. Default: all that are installed."`
	Project bool     `help:"Change the current project's settings instead of your user settings."`
	DryRun  bool     `help:"Show the changes without making them."`
}

type connectCmd struct {
	apiFlags     `embed:""`
	whichAgents  `embed:""`
	Yes          bool  `short:"y" help:"Do not ask for confirmation."`
	SharePrompts *bool `negatable:"" help:"Show other agents a redacted excerpt of prompts and answers. Default: the previous choice, initially on."`

	throughProxy `embed:""`
}

// agentPlan describes the changes needed to connect one coding agent.
type agentPlan struct {
	*coding.Agent
	login *agentLogin // nil if the agent has no login yet
	known bool        // the cluster accepts the login's token
	lacks bool        // a dependency of the hooks is missing
	files []filePlan

	privatePrompts bool
	models         coding.Models // model proxy settings, if any
}

// Run configures the user's coding agents with Quorate's MCP server and hooks.
func (c *connectCmd) Run(ctx context.Context, con console) error {
	home, root, err := c.places(ctx)
	if err != nil {
		return err
	}
	chosen := c.chosen(home)
	if len(chosen) == 0 {
		return usageError{errors.New("no coding agent settings found in your home directory; name an agent, as in `quorate connect claude-code`")}
	}
	cl, at, err := c.cluster(ctx, con, home)
	if cl != nil {
		defer cl.Close()
	}
	if cl == nil || err != nil && !c.DryRun {
		return err
	}
	if err == nil {
		if err := c.check(ctx, cl, chosen, c.Project); err != nil {
			return err
		}
	}
	var plans []agentPlan
	open := false
	for _, a := range chosen {
		if x := codingLogin(a.Name); x != nil && err == nil && !x.sameCluster(at) {
			return usageError{fmt.Errorf("%s is connected to another cluster at %s; run `quorate disconnect %s` first", a.Name, x.API[0], a.Name)}
		}
		p := c.plan(ctx, home, root, a)
		plans = append(plans, p)
		open = p.show(con) || open || !p.known || p.models != p.login.models()
		open = p.showSharing(con) || open
	}
	if !open || c.DryRun {
		return nil
	}
	if err := c.confirm(con, "Change these files?"); err != nil {
		return err
	}
	for i := range plans {
		p := &plans[i]
		if !p.known {
			err = p.createToken(ctx, cl, at)
		}
		if err == nil {
			err = errors.Join(p.saveSharing(), p.callModels())
		}
		if err != nil {
			return fmt.Errorf("%s: %w", p.Name, err)
		}
	}
	if err := c.serve(ctx, con, home, plans); err != nil {
		return err
	}
	for _, p := range plans {
		if err := p.connect(con); err != nil {
			return fmt.Errorf("%s: %w", p.Name, err)
		}
	}
	return say(con.out, "\nTo undo these changes, run `quorate disconnect`.\n")
}

// plan computes the changes needed to connect an agent.
func (c *connectCmd) plan(ctx context.Context, home, root string, a *coding.Agent) agentPlan {
	p := agentPlan{Agent: a, login: codingLogin(a.Name), lacks: !c.Project && a.MissingDependency(home)}
	p.models = c.models(a, p.login)
	p.privatePrompts = p.login != nil && p.login.PrivatePrompts
	if c.SharePrompts != nil {
		p.privatePrompts = !*c.SharePrompts
	}
	release := c.release(ctx, a)
	for _, f := range a.Files(home, root, program(), p.models) {
		p.files = append(p.files, planFile(home, root, f, release, p.login))
	}
	p.known = p.login != nil && (c.DryRun || p.login.tokenValid(ctx))
	return p
}

// startTimeout is how long to wait for a newly started service to respond.
const startTimeout = time.Minute

// reach connects to the cluster and returns the connection details for agents.
func (c *connectCmd) reach(ctx context.Context, patience time.Duration) (cl *client.Client, at login, err error) {
	if cl, err = c.clientWithRetry(patience); err != nil {
		return nil, at, err
	}
	at, err = c.agentEndpoints(ctx, cl)
	return cl, at, err
}

// cluster returns a client and the connection details for agents. If no cluster responds, it offers
// to start one, except in a dry run.
func (c *connectCmd) cluster(ctx context.Context, con console, home string) (cl *client.Client, at login, err error) {
	own, patience := ownNode(c.API), c.Patience
	if c.DryRun || own != "" {
		patience = min(patience, time.Second)
	}
	cl, at, err = c.reach(ctx, patience)
	e := new(api.Error)
	if errors.As(err, &e) && e.Retry == api.RetryLater && own != "" && !c.DryRun { // the node may still be starting
		cl.Close()
		cl, at, err = c.reach(ctx, c.Patience)
	}
	if cl == nil || err == nil || errors.As(err, &e) {
		return cl, at, err
	}
	if own == "" {
		return cl, at, fmt.Errorf("%w\n  No cluster found. Use `quorate login` to select one, or start a personal cluster with `quorate connect --api http://127.0.0.1:7700`", err)
	}
	s, failed := newService(home, own)
	if failed != nil {
		return cl, at, failed
	}
	missing := s.reachable(ctx)
	if missing == nil {
		s.show(con)
	}
	if c.DryRun {
		if missing != nil {
			say(con.out, "%v\n", missing)
		}
		return cl, at, err
	}
	cl.Close()
	if missing != nil {
		return nil, at, missing
	}
	if err := c.confirm(con, "Start it?"); err != nil {
		return nil, at, err
	}
	if err := s.start(ctx, home); err != nil {
		return nil, at, err
	}
	if cl, at, err = c.reach(ctx, startTimeout); err != nil {
		return cl, at, fmt.Errorf("%w\n  The new cluster is not responding; check `%s`. To remove it, run `quorate disconnect`", err, s.logs)
	}
	return cl, at, say(con.out, "The cluster runs whenever you are logged in, and stores its data in %s\n\n", s.data)
}

// chosen returns the named agents, or all installed agents if none were named.
func (c *whichAgents) chosen(home string) (list []*coding.Agent) {
	for _, a := range coding.Agents {
		if slices.Contains(c.Agent, a.Name) || len(c.Agent) == 0 && a.Found(home) {
			list = append(list, a)
		}
	}
	return list
}

// release returns the installed version of the agent, or "" if it is unknown or irrelevant. Project
// settings are shared with other users, so they must not depend on it.
func (c *whichAgents) release(ctx context.Context, a *coding.Agent) string {
	if c.Project || a.Program == "" {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	out, err := exec.CommandContext(ctx, a.Program, "--version").Output()
	if err != nil {
		return "" // no CLI is installed; use settings that every version supports
	}
	release, _, _ := strings.Cut(strings.TrimSpace(string(out)), " ")
	return release
}

// places returns the user's home directory and, with --project, the project root.
func (c *whichAgents) places(ctx context.Context) (home, root string, err error) {
	if home, err = os.UserHomeDir(); err != nil || !c.Project {
		return home, "", err
	}
	dir, err := os.Getwd()
	if err != nil {
		return "", "", err
	}
	if root, err = git(ctx, dir, "rev-parse", "--show-toplevel"); err != nil {
		return home, dir, nil //nolint:nilerr // a directory without git also counts as a project
	}
	return home, root, nil
}

// program returns the command that settings files use to invoke this binary. It prefers the bare
// name if PATH resolves it to this binary, because agents ask the user to trust a hook again
// whenever its command changes.
func program() string {
	self, err := os.Executable()
	if err != nil {
		return "quorate"
	}
	if found, err := exec.LookPath("quorate"); err == nil {
		a, errA := os.Stat(found)
		b, errB := os.Stat(self)
		if errA == nil && errB == nil && os.SameFile(a, b) {
			return "quorate"
		}
	}
	if filepath.Base(self) != "quorate" || strings.ContainsAny(self, " '\"$\\") {
		return "quorate"
	}
	return self
}

// agentEndpoints returns the cluster's addresses and CA for use by an agent. It does not include a token.
func (c *connectCmd) agentEndpoints(ctx context.Context, cl *client.Client) (x login, err error) {
	if c.bySocket() { // agents must not use the admin socket
		return publicEndpoints(ctx, cl)
	}
	if _, err := cl.Tasks(ctx, api.TaskFilter{Limit: 1}); err != nil { // also discovers the other nodes
		return x, err
	}
	x.API = cl.URLs()
	if strings.HasPrefix(c.TLSCA, authority.Scheme) {
		x.Authority = c.TLSCA
	} else if c.TLSCA != "" {
		x.TLSCA, err = filepath.Abs(c.TLSCA)
	}
	return x, err
}

// sameCluster reports whether x and y refer to the same cluster.
func (x *login) sameCluster(y login) bool {
	if x.Authority != "" || y.Authority != "" {
		return x.Authority == y.Authority
	}
	return (&logins{Clusters: map[string]*login{"": x}}).at(y.API) != nil
}

// confirm asks the user for confirmation, unless --yes is set.
func (c *connectCmd) confirm(con console, question string) error {
	if c.Yes {
		return nil
	}
	in, ok := con.in.(*os.File)
	if !ok || !term.IsTerminal(int(in.Fd())) {
		return usageError{errors.New("cannot ask for confirmation without a terminal; pass --yes")}
	}
	say(con.err, "\n%s (yes/no) ", question)
	answer, _ := bufio.NewReader(io.LimitReader(in, 64)).ReadString('\n')
	if a := strings.TrimSpace(strings.ToLower(answer)); a != "yes" && a != "y" {
		return errors.New("nothing was changed")
	}
	return nil
}

// connect writes an agent's settings files.
func (p *agentPlan) connect(con console) error {
	for _, f := range p.files {
		if f.problem != nil || !f.differs() {
			continue
		}
		if err := f.write(p.login); err != nil {
			return err
		}
	}
	say(con.out, "%s is connected as %s. Next, in %s: %s.\n", p.Title, p.login.Name, p.Title, p.Confirm)
	if line := p.StartLine(program(), p.models); line != "" && p.models.Local != "" {
		say(con.out, "This agent has no setting for the model URL, so start it like this: %s\n", line)
	}
	if p.lacks {
		say(con.out, "Its hooks need packages that it installs on first use. Run it once, then run `quorate connect %s` again.\n", p.Name)
	}
	return nil
}

// tokenValid reports whether the login's token is accepted. It also returns true if the cluster is
// unreachable.
func (x *agentLogin) tokenValid(ctx context.Context) bool {
	_, err := withClient(apiFlags{API: x.API, Token: x.Token, TLSCA: x.TLSCA + x.Authority, Patience: time.Second}, func(cl *client.Client) (api.TaskPage, error) {
		return cl.Tasks(ctx, api.TaskFilter{Limit: 1})
	})
	e := new(api.Error)
	return !errors.As(err, &e) || e.Status != 401
}

// createToken creates a token that can act only as this agent's sessions, and saves the login.
func (p *agentPlan) createToken(ctx context.Context, cl *client.Client, at login) error {
	name := strings.ToLower(strings.Join([]string{whoami(), p.Name, hostname()}, "-"))
	name = strings.Map(func(r rune) rune {
		if r >= 'a' && r <= 'z' || r >= '0' && r <= '9' || r == '-' || r == '.' || r == '_' {
			return r
		}
		return '-'
	}, name)
	t, err := cl.CreateToken(ctx, api.NewToken{Name: name, Roles: []string{api.RoleAgent}, Agents: []string{name + "*"}})
	if err != nil {
		if e := new(api.Error); errors.As(err, &e) && e.Status == 403 {
			return e.WithHint("each agent needs its own token: ask an administrator to connect it, or to grant you the admin role temporarily")
		}
		return err
	}
	x := &agentLogin{login: at, Name: name, TokenID: t.ID, host: p.Name}
	x.Token = t.Token
	if p.login != nil {
		x.Changes, x.Models = p.login.Changes, p.login.Models
	}
	p.login = x
	return x.save()
}

type disconnectCmd struct {
	apiFlags    `embed:""`
	whichAgents `embed:""`
}

// Run restores the agents' settings and revokes their tokens.
func (c *disconnectCmd) Run(ctx context.Context, con console) error {
	home, root, err := c.places(ctx)
	if err != nil {
		return err
	}
	var failed error
	for _, a := range coding.Agents {
		x := codingLogin(a.Name)
		if x == nil || len(c.Agent) > 0 && !slices.Contains(c.Agent, a.Name) {
			continue
		}
		var left []settingsChange
		for _, ch := range x.Changes {
			if root != "" && !strings.HasPrefix(ch.Path, root+string(filepath.Separator)) {
				left = append(left, ch)
				continue
			}
			how, err := ch.undo(a, home, c.DryRun)
			if err != nil {
				left, failed = append(left, ch), errors.Join(failed, fmt.Errorf("%s: %w", ch.Path, err))
				continue
			}
			say(con.out, "%s  %s\n", ch.Path, how)
		}
		if c.DryRun {
			continue
		}
		if x.Changes = left; len(left) > 0 {
			failed = errors.Join(failed, x.save())
			continue
		}
		if err := c.revoke(ctx, x); err != nil {
			say(con.err, "the token of %s stays valid until an administrator runs `quorate token revoke %s`: %v\n", a.Title, x.Name, err)
		}
		failed = errors.Join(failed, x.forget())
	}
	return errors.Join(failed, c.stopLocalProxy(ctx, con, home), c.stopPersonalCluster(ctx, con, home))
}

// revoke revokes an agent's token. It tries the user's default cluster first, then the agent's
// cluster.
func (c *disconnectCmd) revoke(ctx context.Context, x *agentLogin) error {
	end := func(cl *client.Client) (struct{}, error) { return struct{}{}, cl.RevokeToken(ctx, x.TokenID) }
	_, err := withClient(c.apiFlags, end)
	if err == nil {
		return nil
	}
	there := apiFlags{API: x.API, TLSCA: x.TLSCA + x.Authority, Patience: time.Second}
	if there.complete() == nil {
		if _, other := withClient(there, end); other == nil {
			return nil
		}
	}
	return err
}
