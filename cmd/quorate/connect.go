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

// whichAgents are coding agents by their names.
type whichAgents struct {
	Agent   []string `arg:"" optional:"" enum:"claude-code,codex,antigravity,gemini-cli,cursor,opencode" help:"claude-code, codex, antigravity, gemini-cli, cursor or opencode; default all that are there."`
	Project bool     `help:"Change the settings of the project around you, not yours."`
	DryRun  bool     `help:"Only show what would change."`
}

type connectCmd struct {
	apiFlags     `embed:""`
	whichAgents  `embed:""`
	Yes          bool  `short:"y" help:"Ask nothing."`
	SharePrompts *bool `negatable:"" help:"Show other agents a redacted excerpt of prompts and answers. Default: the previous choice, initially on."`

	throughProxy `embed:""`
}

// agentPlan is what connecting an agent changes.
type agentPlan struct {
	*coding.Agent
	login *agentLogin // nil: it has none yet
	known bool        // the cluster takes its token
	lacks bool        // something that its hooks need
	files []filePlan

	privatePrompts bool
	models         coding.Models // how it calls its model through the cluster, if it does
}

// Run has the coding agents of this user use the cluster: its tools, and its hooks.
func (c *connectCmd) Run(ctx context.Context, con console) error {
	home, root, err := c.places(ctx)
	if err != nil {
		return err
	}
	chosen := c.chosen(home)
	if len(chosen) == 0 {
		return usageError{errors.New("no coding agent's settings are in your home: name one, for example `quorate connect claude-code`")}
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
		if x := codingLogin(a.Name); x != nil && err == nil && !x.leadsTo(at) {
			return usageError{fmt.Errorf("%s is connected to another cluster, at %s: `quorate disconnect %s` first", a.Name, x.API[0], a.Name)}
		}
		p := c.plan(ctx, home, root, a)
		plans = append(plans, p)
		open = p.show(con) || open || !p.known || p.models != p.login.models()
		open = p.showSharing(con) || open
	}
	if !open || c.DryRun {
		return nil
	}
	if err := c.consent(con, "Change these files?"); err != nil {
		return err
	}
	for i := range plans {
		p := &plans[i]
		if !p.known {
			err = p.admit(ctx, cl, at)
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
	return say(con.out, "\nUndo it with `quorate disconnect`.\n")
}

// plan finds out what connecting an agent changes.
func (c *connectCmd) plan(ctx context.Context, home, root string, a *coding.Agent) agentPlan {
	p := agentPlan{Agent: a, login: codingLogin(a.Name), lacks: !c.Project && a.Lacks(home)}
	p.models = c.models(a, p.login)
	p.privatePrompts = p.login != nil && p.login.PrivatePrompts
	if c.SharePrompts != nil {
		p.privatePrompts = !*c.SharePrompts
	}
	release := c.release(ctx, a)
	for _, f := range a.Files(home, root, program(), p.models) {
		p.files = append(p.files, planFile(home, root, f, release, p.login))
	}
	p.known = p.login != nil && (c.DryRun || p.login.good(ctx))
	return p
}

// startWithin is how long a new node may take until it answers.
const startWithin = time.Minute

// reach asks the cluster how agents reach it.
func (c *connectCmd) reach(ctx context.Context, patience time.Duration) (cl *client.Client, at login, err error) {
	if cl, err = c.patient(patience); err != nil {
		return nil, at, err
	}
	at, err = c.ownLogin(ctx, cl)
	return cl, at, err
}

// cluster finds the cluster, and how agents reach it. Where there is none it offers to
// start one. A dry run goes on without.
func (c *connectCmd) cluster(ctx context.Context, con console, home string) (cl *client.Client, at login, err error) {
	own, patience := ownNode(c.API), c.Patience
	if c.DryRun || own != "" {
		patience = min(patience, time.Second)
	}
	cl, at, err = c.reach(ctx, patience)
	e := new(api.Error)
	if errors.As(err, &e) && e.Retry == api.RetryLater && own != "" && !c.DryRun { // a node that has only just begun
		cl.Close()
		cl, at, err = c.reach(ctx, c.Patience)
	}
	if cl == nil || err == nil || errors.As(err, &e) {
		return cl, at, err
	}
	if own == "" {
		return cl, at, fmt.Errorf("%w\n  No cluster is there. `quorate login` leads to one. Without a login, `quorate connect --api http://127.0.0.1:7700` starts one for you alone", err)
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
	if err := c.consent(con, "Start it?"); err != nil {
		return nil, at, err
	}
	if err := s.start(ctx, home); err != nil {
		return nil, at, err
	}
	if cl, at, err = c.reach(ctx, startWithin); err != nil {
		return cl, at, fmt.Errorf("%w\n  The new cluster doesn't answer: see `%s`. `quorate disconnect` takes it away", err, s.logs)
	}
	return cl, at, say(con.out, "It runs whenever you are logged in, with its data in %s\n\n", s.data)
}

// chosen are the agents that were named, or those that the user has.
func (c *whichAgents) chosen(home string) (list []*coding.Agent) {
	for _, a := range coding.Agents {
		if slices.Contains(c.Agent, a.Name) || len(c.Agent) == 0 && a.Found(home) {
			list = append(list, a)
		}
	}
	return list
}

// release is that of the user's agent, if it matters. A project's settings are for those
// of others, too: then it is empty.
func (c *whichAgents) release(ctx context.Context, a *coding.Agent) string {
	if c.Project || a.Program == "" {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	out, err := exec.CommandContext(ctx, a.Program, "--version").Output()
	if err != nil {
		return "" // an application without a program: what every release knows will do
	}
	release, _, _ := strings.Cut(strings.TrimSpace(string(out)), " ")
	return release
}

// places are the user's home and, for a project, its root.
func (c *whichAgents) places(ctx context.Context) (home, root string, err error) {
	if home, err = os.UserHomeDir(); err != nil || !c.Project {
		return home, "", err
	}
	dir, err := os.Getwd()
	if err != nil {
		return "", "", err
	}
	if root, err = git(ctx, dir, "rev-parse", "--show-toplevel"); err != nil {
		return home, dir, nil //nolint:nilerr // a directory without git is a project as well
	}
	return home, root, nil
}

// program is how settings call this program: by its name if that leads here, because
// agents ask anew about a hook whose line has changed.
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

// ownLogin is the cluster as an agent reaches it, without a token.
func (c *connectCmd) ownLogin(ctx context.Context, cl *client.Client) (x login, err error) {
	if c.bySocket() { // the administrator's way in is not for agents
		return openDoors(ctx, cl)
	}
	if _, err := cl.Tasks(ctx, api.TaskFilter{Limit: 1}); err != nil { // it also learns the other nodes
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

// leadsTo says whether a login is for the same cluster as another.
func (x *login) leadsTo(y login) bool {
	if x.Authority != "" || y.Authority != "" {
		return x.Authority == y.Authority
	}
	return (&logins{Clusters: map[string]*login{"": x}}).at(y.API) != nil
}

// consent asks the user.
func (c *connectCmd) consent(con console, question string) error {
	if c.Yes {
		return nil
	}
	in, ok := con.in.(*os.File)
	if !ok || !term.IsTerminal(int(in.Fd())) {
		return usageError{errors.New("nobody is there to ask: say --yes")}
	}
	say(con.err, "\n%s (yes/no) ", question)
	answer, _ := bufio.NewReader(io.LimitReader(in, 64)).ReadString('\n')
	if a := strings.TrimSpace(strings.ToLower(answer)); a != "yes" && a != "y" {
		return errors.New("nothing was changed")
	}
	return nil
}

// connect changes an agent's settings.
func (p *agentPlan) connect(con console) error {
	for _, f := range p.files {
		if f.problem != nil || !f.differs() {
			continue
		}
		if err := f.write(p.login); err != nil {
			return err
		}
	}
	say(con.out, "%s is %s. In %s: %s.\n", p.Title, p.login.Name, p.Title, p.Confirm)
	if line := p.StartLine(program(), p.models); line != "" && p.models.Local != "" {
		say(con.out, "Its settings can't say where its model is, so start it like this: %s\n", line)
	}
	if p.lacks {
		say(con.out, "Its hooks need packages that it loads when it is used: then say `quorate connect %s` again.\n", p.Name)
	}
	return nil
}

// good says whether the cluster takes the login's token, or can't be asked.
func (x *agentLogin) good(ctx context.Context) bool {
	_, err := ask(apiFlags{API: x.API, Token: x.Token, TLSCA: x.TLSCA + x.Authority, Patience: time.Second}, func(cl *client.Client) (api.TaskPage, error) {
		return cl.Tasks(ctx, api.TaskFilter{Limit: 1})
	})
	e := new(api.Error)
	return !errors.As(err, &e) || e.Status != 401
}

// admit makes a token for the agent, which speaks for its own sessions alone.
func (p *agentPlan) admit(ctx context.Context, cl *client.Client, at login) error {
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
			return e.WithHint("an administrator connects it, or gives you the role for a while: each agent gets a token of its own")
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

// Run gives the agents' settings back as they were, and ends their tokens.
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
		var left []changed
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
			say(con.err, "%s keeps its token until an administrator says `quorate token revoke %s`: %v\n", a.Title, x.Name, err)
		}
		failed = errors.Join(failed, x.forget())
	}
	return errors.Join(failed, c.ownLocal(ctx, con, home), c.ownCluster(ctx, con, home))
}

// revoke ends an agent's token, also if the agent is connected to another cluster than
// the one that this user asks by default.
func (c *disconnectCmd) revoke(ctx context.Context, x *agentLogin) error {
	end := func(cl *client.Client) (struct{}, error) { return struct{}{}, cl.RevokeToken(ctx, x.TokenID) }
	_, err := ask(c.apiFlags, end)
	if err == nil {
		return nil
	}
	there := apiFlags{API: x.API, TLSCA: x.TLSCA + x.Authority, Patience: time.Second}
	if there.complete() == nil {
		if _, other := ask(there, end); other == nil {
			return nil
		}
	}
	return err
}
