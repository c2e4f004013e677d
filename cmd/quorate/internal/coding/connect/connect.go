package connect

import (
	"cmp"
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

	"github.com/quorate/quorate/cmd/quorate/internal/coding"
	"github.com/quorate/quorate/cmd/quorate/internal/display"
	"github.com/quorate/quorate/cmd/quorate/internal/git"
	"github.com/quorate/quorate/cmd/quorate/internal/logins"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// Options configure Connect and Disconnect. Error messages refer to the options by their flag names.
type Options struct {
	Agents  []string // names in coding.Agents; empty means all that are installed
	Project bool     // change the current project's settings instead of the user's
	DryRun  bool

	API       []string                                          // the cluster's addresses
	CA        string                                            // the cluster's CA file or fingerprint
	Timeout   time.Duration                                     // how long to retry while the cluster is unavailable
	NewClient func(retry time.Duration) (*client.Client, error) // connects to the cluster as the user
	Out, Err  io.Writer

	// The remaining fields are used only by Connect.
	Fleet        string                      // empty keeps the previous choice
	SharePrompts *bool                       // nil keeps the previous choice
	ThroughProxy bool                        // route model calls through quorate local
	ProxyAddr    string                      // address of quorate local
	Confirm      func(question string) error // returns an error unless the user agrees
}

// UsageError is an error in the options or the user's setup, as opposed to a failed operation.
type UsageError struct{ error }

// agentPlan describes the changes needed to connect one coding agent.
type agentPlan struct {
	*coding.Agent
	login             *logins.Agent // nil if the agent has no login yet
	hasToken          bool          // the cluster accepts the login's token
	missingDependency bool          // a dependency of the hooks is missing
	unknownRelease    bool          // the hooks depend on the agent's version, which is unknown
	files             []filePlan

	fleet          string
	privatePrompts bool
	models         coding.Models // model proxy settings, if any
}

// Connect configures the user's coding agents with Quorate's MCP server and hooks.
func (o *Options) Connect(ctx context.Context) error {
	home, root, err := o.dirs(ctx)
	if err != nil {
		return err
	}
	chosen := o.chosen(home)
	if len(chosen) == 0 {
		return UsageError{errors.New("no coding agent settings found in your home directory; name an agent, as in `quorate connect claude-code`")}
	}
	cl, at, err := o.cluster(ctx, home)
	if cl != nil {
		defer cl.Close()
	}
	if cl == nil || err != nil && !o.DryRun {
		return err
	}
	if err == nil {
		if err := o.checkCredentials(ctx, cl, chosen); err != nil {
			return err
		}
	}
	if !o.DryRun {
		defer RefreshRules(ctx)
	}
	var plans []agentPlan
	changed := false
	for _, a := range chosen {
		if x := logins.OfAgent(a.Name); x != nil && err == nil && !x.SameCluster(at) {
			return UsageError{fmt.Errorf("%s is connected to another cluster at %s; run `quorate disconnect %s` first", a.Name, x.API[0], a.Name)}
		}
		p := o.plan(ctx, home, root, a)
		p.skipSharedFiles(plans)
		plans = append(plans, p)
		changed = p.show(o.Out) || changed || !p.hasToken || p.models != p.login.ModelProxy()
		changed = p.showSharing(o.Out) || changed
		if !p.hasToken && p.fleet != "" {
			display.Say(o.Out, "  %s gets a token for fleet %s\n", p.Title, p.fleet)
		}
	}
	if o.DryRun {
		return o.conclude(plans)
	}
	if !changed {
		for _, p := range plans {
			if p.recordFiles() {
				err = errors.Join(err, p.login.Save())
			}
		}
		return errors.Join(err, o.restartLocalProxy(ctx, home, plans), o.conclude(plans))
	}
	if err := o.Confirm("Change these files?"); err != nil {
		return err
	}
	return o.apply(ctx, cl, at, home, plans)
}

// apply creates the agents' tokens and writes their settings.
func (o *Options) apply(ctx context.Context, cl *client.Client, at logins.Login, home string, plans []agentPlan) (err error) {
	for i := range plans {
		p := &plans[i]
		if !p.hasToken {
			err = p.createToken(ctx, cl, at)
		}
		if err == nil {
			err = p.saveSettings()
		}
		if err != nil {
			return fmt.Errorf("%s: %w", p.Name, err)
		}
	}
	if err := o.startLocalProxy(ctx, home, plans); err != nil {
		return err
	}
	for _, p := range plans {
		p.writeFiles()
		p.showResult(o.Out)
	}
	display.Say(o.Out, "\nTo also check the commits of scripts and aliases, run `quorate hook install-git` in each repository.\n")
	display.Say(o.Out, "To undo these changes, run `quorate disconnect`.\n")
	return o.conclude(plans)
}

// plan computes the changes needed to connect an agent.
func (o *Options) plan(ctx context.Context, home, root string, a *coding.Agent) agentPlan {
	p := agentPlan{Agent: a, login: logins.OfAgent(a.Name), missingDependency: !o.Project && a.MissingDependency(home)}
	p.models = o.models(a, p.login)
	p.privatePrompts = p.login != nil && p.login.PrivatePrompts
	if o.SharePrompts != nil {
		p.privatePrompts = !*o.SharePrompts
	}
	release := o.release(ctx, a)
	p.unknownRelease = release == "" && a.Program != "" && !o.Project
	for _, f := range a.Files(home, root, program(), p.models) {
		p.files = append(p.files, planFile(home, root, f, release, p.login))
	}
	if p.hasToken = p.login != nil; p.hasToken && !o.DryRun { // an unreachable cluster does not invalidate the token
		e, ok := errors.AsType[*api.Error](ping(ctx, &p.login.Login))
		p.hasToken = !ok || e.Status != 401
	}
	if p.fleet = o.Fleet; p.login != nil {
		p.fleet = cmp.Or(o.Fleet, p.login.Fleet)
		p.hasToken = p.hasToken && p.fleet == p.login.Fleet
	}
	return p
}

// startTimeout is how long to wait for a newly started service to respond.
const startTimeout = time.Minute

// dial connects to the cluster and returns the connection details for agents.
func (o *Options) dial(ctx context.Context, retry time.Duration) (cl *client.Client, at logins.Login, err error) {
	if cl, err = o.NewClient(retry); err != nil {
		return nil, at, err
	}
	at, err = o.agentEndpoints(ctx, cl)
	return cl, at, err
}

// cluster returns a client for the user and the connection details to save for agents. If no cluster
// responds and this is not a dry run, it offers to start one.
func (o *Options) cluster(ctx context.Context, home string) (cl *client.Client, at logins.Login, err error) {
	own, retry := personalNodeAddr(o.API), o.Timeout
	if o.DryRun || own != "" {
		retry = min(retry, time.Second)
	}
	cl, at, err = o.dial(ctx, retry)
	e := new(api.Error)
	if errors.As(err, &e) && e.Retry != api.RetryNo && own != "" && !o.DryRun { // the node may still be starting
		cl.Close()
		cl, at, err = o.dial(ctx, o.Timeout)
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
		s.show(o.Out)
	}
	if o.DryRun {
		if missing != nil {
			display.Say(o.Out, "%v\n", missing)
		}
		return cl, at, err
	}
	cl.Close()
	if missing != nil {
		return nil, at, fmt.Errorf("%v\n  %w", err, missing)
	}
	if err := o.Confirm("Start it?"); err != nil {
		return nil, at, err
	}
	if err := s.start(ctx, home); err != nil {
		return nil, at, err
	}
	if cl, at, err = o.dial(ctx, startTimeout); err != nil {
		return cl, at, fmt.Errorf("%w\n  The new cluster is not responding; check `%s`. To remove it, run `quorate disconnect`", err, s.logs)
	}
	return cl, at, display.Say(o.Out, "The cluster runs whenever you are logged in, and stores its data in %s\n\n", s.data)
}

// chosen returns the named agents, or all installed agents if none were named.
func (o *Options) chosen(home string) (list []*coding.Agent) {
	for _, a := range coding.Agents {
		if slices.Contains(o.Agents, a.Name) || len(o.Agents) == 0 && a.Found(home) {
			list = append(list, a)
		}
	}
	return list
}

// release returns the installed version of the agent, or "" if the version is unknown or irrelevant. It is
// irrelevant for project settings, because other users share them and may run other versions.
func (o *Options) release(ctx context.Context, a *coding.Agent) string {
	if o.Project || a.Program == "" {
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

// dirs returns the user's home directory and, with --project, the project root.
func (o *Options) dirs(ctx context.Context) (home, root string, err error) {
	if home, err = os.UserHomeDir(); err != nil || !o.Project {
		return home, "", err
	}
	if root, err = (git.Options{InheritRepository: true}).Output(ctx, "rev-parse", "--show-toplevel"); err != nil {
		root, err = os.Getwd() // a directory without git also counts as a project
	}
	return home, root, err
}

// program returns the command that settings files use to run this binary. It returns plain "quorate" if
// PATH resolves that to this binary. A stable command matters, because agents ask the user to trust a hook
// again whenever its command changes.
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
func (o *Options) agentEndpoints(ctx context.Context, cl *client.Client) (x logins.Login, err error) {
	if strings.HasPrefix(o.API[0], "unix:") { // agents must not use the admin socket
		return logins.PublicEndpoints(ctx, cl)
	}
	if err := logins.Ping(ctx, cl); err != nil {
		return x, err
	}
	x.API = cl.URLs()
	err = x.SetCA(o.CA)
	return x, err
}

// saveSettings stores the prompt sharing and model proxy settings, and writes the proxy's token file.
func (p *agentPlan) saveSettings() error {
	p.recordFiles()
	p.login.PrivatePrompts, p.login.Models = p.privatePrompts, p.models.Local
	if p.models.Local != "" {
		if err := logins.ReplaceFile(p.models.Token, []byte(p.login.Token), 0o600, 0o700); err != nil {
			return err
		}
	}
	return p.login.Save()
}

// recordFiles adds the settings files to the login, for doctor. It reports whether any was new.
func (p *agentPlan) recordFiles() (added bool) {
	for _, f := range p.files {
		if !slices.Contains(p.login.Files, f.Path) {
			p.login.Files = append(p.login.Files, f.Path)
			added = true
		}
	}
	return added
}

// writeFiles writes an agent's settings files, and records each failure as that file's problem.
func (p *agentPlan) writeFiles() {
	for i, f := range p.files {
		if f.problem == nil && f.differs() {
			p.files[i].problem = f.write(p.login)
		}
	}
}

// createToken creates a token that can act only as sessions of this coding agent, and saves it in a login.
func (p *agentPlan) createToken(ctx context.Context, cl *client.Client, at logins.Login) error {
	name := strings.ToLower(strings.Join([]string{logins.User(), p.Name, logins.Hostname()}, "-"))
	name = strings.Map(func(r rune) rune {
		if r >= 'a' && r <= 'z' || r >= '0' && r <= '9' || r == '-' || r == '.' || r == '_' {
			return r
		}
		return '-'
	}, name)
	t, err := cl.CreateToken(ctx, api.NewToken{Name: name, Roles: []string{api.RoleAgent}, FleetID: p.fleet, Agents: []string{name + "*"}})
	if e, ok := errors.AsType[*api.Error](err); ok && e.Status == 403 {
		return e.WithHint("each agent needs its own token: ask an administrator to connect it, or to grant you the admin role temporarily")
	}
	if err != nil {
		return err
	}
	x := &logins.Agent{Login: at, Name: name, TokenID: t.ID, Fleet: t.FleetID, Program: p.Name}
	x.Token = t.Token
	old := p.login
	if old != nil {
		x.Changes, x.Models = old.Changes, old.Models
		x.Files = old.Files
	}
	p.login = x
	if err := x.Save(); err != nil || old == nil || old.Fleet == x.Fleet {
		return err
	}
	if err := cl.RevokeToken(ctx, old.TokenID); err != nil { // the previous fleet's token must not stay usable
		if e, ok := errors.AsType[*api.Error](err); !ok || e.Code != "token_not_found" {
			return fmt.Errorf("cannot revoke its previous token; run `quorate token revoke %s`: %w", old.TokenID, err)
		}
	}
	return nil
}

// Disconnect restores the agents' settings and revokes their tokens.
func (o *Options) Disconnect(ctx context.Context) error {
	home, root, err := o.dirs(ctx)
	if err != nil {
		return err
	}
	var failed error
	var unchanged []coding.File
	for _, a := range coding.Agents {
		x := logins.OfAgent(a.Name)
		if x == nil || len(o.Agents) > 0 && !slices.Contains(o.Agents, a.Name) {
			continue
		}
		unchanged = append(unchanged, o.forgetFiles(a, x, home, root)...)
		var left []logins.Change
		for _, ch := range x.Changes {
			if root != "" && !strings.HasPrefix(ch.Path, root+string(filepath.Separator)) {
				left = append(left, ch)
				continue
			}
			result, err := undo(&ch, a, home, o.DryRun)
			if err != nil {
				left, failed = append(left, ch), errors.Join(failed, fmt.Errorf("%s: %w", ch.Path, err))
				continue
			}
			display.Say(o.Out, "%s  %s\n", ch.Path, result)
		}
		if o.DryRun {
			continue
		}
		x.Changes = left
		if len(left)+len(x.Files) > 0 {
			failed = errors.Join(failed, x.Save())
			continue
		}
		if err := o.revoke(ctx, x); err != nil {
			display.Say(o.Err, "the token of %s stays valid until an administrator runs `quorate token revoke %s`: %v\n", a.Title, x.Name, err)
		}
		failed = errors.Join(failed, x.Delete())
	}
	for _, f := range unchanged { // last, because another agent's file may be a link to the same one
		if !o.DryRun && checkFile(f) == nil {
			failed = errors.Join(failed, fmt.Errorf("%s still has quorate entries, which connect did not add on this machine; remove them manually", f.Path))
		}
	}
	return errors.Join(failed, o.stopLocalProxy(ctx, home), o.stopPersonalCluster(ctx, home))
}

// forgetFiles removes the files of a project, or all files, from the login. It names those that keep entries
// which Connect did not add, and returns the user's own among them. A project's entries may serve other users.
func (o *Options) forgetFiles(a *coding.Agent, x *logins.Agent, home, root string) (unchanged []coding.File) {
	own := a.Files(home, "", "quorate", coding.Models{})
	x.Files = slices.DeleteFunc(x.Files, func(path string) bool {
		if root != "" && !strings.HasPrefix(path, root+string(filepath.Separator)) {
			return false
		}
		if f, ok := settingsFile(a, home, path, coding.Models{}); ok && changeTo(x, path) == nil && checkFile(f) == nil {
			display.Say(o.Out, "%s  not changed by connect; remove its quorate entries manually\n", path)
			if slices.ContainsFunc(own, func(f coding.File) bool { return f.Path == path }) {
				unchanged = append(unchanged, f)
			}
		}
		return true
	})
	return unchanged
}

// revoke revokes an agent's token. It first tries the user's default cluster. It then tries the cluster
// that the agent is connected to, using the user's saved login for that cluster.
func (o *Options) revoke(ctx context.Context, x *logins.Agent) error {
	try := func(cl *client.Client, err error) error {
		if err != nil {
			return err
		}
		defer cl.Close()
		return cl.RevokeToken(ctx, x.TokenID)
	}
	err := try(o.NewClient(o.Timeout))
	saved, readErr := logins.Read()
	if err == nil || readErr != nil {
		return err
	}
	fallback := logins.Login{API: x.API, TLSCA: x.CA()}
	if own := saved.At(x.API); own != nil {
		fallback.Token, fallback.TLSCA = own.Token, cmp.Or(x.CA(), own.CA())
	}
	if try(fallback.Client(time.Second, nil)) == nil {
		return nil
	}
	return err
}
