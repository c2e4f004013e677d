package crew

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/chaos/wire"
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// Config configures [Run]. Zero fields take their defaults.
type Config struct {
	// Binary is the quorate executable to run. The default is the current one.
	Binary string
	// JSON prints the report as one JSON object, and no progress.
	JSON bool
	// Out receives the progress and the report. If nil, nothing is printed.
	Out io.Writer
}

// Report holds the results of the script with and without Quorate.
type Report struct {
	With     found   `json:"with"`
	Without  found   `json:"without"`
	Killed   string  `json:"killed_node"`
	Records  uint64  `json:"ledger_records"`
	Verified bool    `json:"ledger_verified_on_all_nodes"`
	Costs    []Cost  `json:"costs"`
	Searched int     `json:"searched_for_the_key"` // files, responses and lists checked for the API key
	Seconds  float64 `json:"duration_seconds"`
}

type run struct {
	cfg     Config
	began   time.Time
	rep     Report
	cluster *proc.Cluster
	nodes   []wire.Client
	killed  *proc.Node
	you     *client.Client
	models  *models
}

// rules is a rule pack that requires a person to approve each deploy.
const rules = `pack: effects
version: 1
title: What others notice
rules:
  - id: a-person-looks
    title: A person looks first
    trigger: {verbs: ["deploy:*"]}
    validations: [{cel: task.approvers >= 1}]
    on_violation: require_approval
    approvers: 1
    message: a person looks first
`

// Run runs the demo. It returns an error if the demo fails, or if with Quorate work is lost or the
// deploy does not happen exactly once. It leaves no processes running.
func Run(ctx context.Context, cfg Config) (Report, error) {
	if cfg.Out == nil {
		cfg.Out = io.Discard
	}
	r := &run{cfg: cfg, began: time.Now()}
	err := r.all(ctx)
	r.rep.Seconds = time.Since(r.began).Seconds()
	if err != nil {
		return r.rep, err
	}
	if cfg.JSON {
		err = json.NewEncoder(cfg.Out).Encode(r.rep)
	} else {
		r.print()
	}
	if w := r.rep.With; w.Work != len(work) || w.Deploys != 1 || w.Mixed != 0 || !r.rep.Verified {
		err = errors.Join(err, errors.New("crew: the results violate Quorate's guarantees"))
	}
	return r.rep, err
}

func (r *run) all(ctx context.Context) (err error) {
	if r.cluster, err = proc.Start(ctx, proc.Config{Binary: r.cfg.Binary, Secure: true}); err != nil {
		return err
	}
	defer r.cluster.Close()
	for _, n := range r.cluster.Nodes() {
		c, base := n.Prober()
		r.nodes = append(r.nodes, wire.Client{Base: base, HTTP: c})
	}
	if r.models, err = newModels(); err != nil {
		return err
	}
	defer r.models.close()
	with, err := newWorkspace(ctx, filepath.Join(r.cluster.Dir(), "with"), r.cluster.Binary(), true)
	if err != nil {
		return err
	}
	defer with.close()
	if err := r.logIn(ctx, with); err != nil {
		return err
	}
	defer r.you.Close()
	if err := r.connect(ctx, with); err != nil {
		return err
	}
	r.say(with, "three nodes, one repository; `quorate connect --through-proxy` configures Claude Code, Codex and Gemini CLI")
	if err := r.play(ctx, with); err != nil {
		return err
	}
	if r.rep.With, err = with.look(ctx); err != nil {
		return err
	}
	if err := errors.Join(r.costs(ctx), r.search(ctx, with), r.verify(ctx)); err != nil {
		return err
	}
	without, err := newWorkspace(ctx, filepath.Join(r.cluster.Dir(), "without"), r.cluster.Binary(), false)
	if err != nil {
		return err
	}
	if err := r.play(ctx, without); err != nil {
		return err
	}
	r.rep.Without, err = without.look(ctx)
	return err
}

// logIn logs the demo's user in as an administrator.
func (r *run) logIn(ctx context.Context, p *workspace) error {
	cfg, err := r.cluster.Client(ctx, "you", api.RoleAdmin)
	if err != nil {
		return err
	}
	if r.you, err = client.New(cfg); err != nil {
		return fmt.Errorf("crew: %w", err)
	}
	v, err := r.nodes[0].Cluster(ctx)
	if err != nil {
		return err
	}
	cmd := p.command(ctx, nil, "quorate", append([]string{"login", "--authority", v.Authority}, r.cluster.URLs()...)...)
	cmd.Stdin = strings.NewReader(cfg.Token)
	_, _, err = runCommand(cmd)
	return err
}

// connect configures the agents to use the cluster, including its proxy for model calls.
func (r *run) connect(ctx context.Context, p *workspace) error {
	pack := filepath.Join(p.dir, "effects.yaml")
	if err := os.WriteFile(pack, []byte(rules), 0o644); err != nil {
		return fmt.Errorf("crew: %w", err)
	}
	if err := r.models.enter(ctx, p); err != nil {
		return err
	}
	free, err := proc.Addrs(1)
	if err != nil {
		return err
	}
	if err := p.serve(ctx, free[0]); err != nil {
		return err
	}
	var said string
	for _, args := range [][]string{{"compliance", "put", pack}, {"compliance", "bind", "default", "effects@1"}, {"hook", "install-git"}, {"connect", "--yes", "--through-proxy", "--local", free[0]}} {
		if said, err = p.run(ctx, "quorate", args...); err != nil {
			return err
		}
	}
	for _, a := range p.crew {
		if err := a.findModelURL(ctx, said); err != nil {
			return err
		}
	}
	return nil
}

// ask tries call on each running node until it succeeds.
func (r *run) ask(call func(wire.Client) error) (err error) {
	for i, n := range r.cluster.Nodes() {
		if n.Running() {
			if err = call(r.nodes[i]); err == nil {
				return nil
			}
		}
	}
	return err
}

// taskOf finds the task that an agent's session holds.
func (r *run) taskOf(ctx context.Context, agent string) (id string, err error) {
	err = until(ctx, agent+" has a task", func() (bool, error) {
		err := r.ask(func(c wire.Client) error {
			tasks, err := c.Tasks(ctx)
			for _, t := range tasks {
				if t.AgentID == agent && (t.State == "assigned" || t.State == "running") {
					id = t.TaskID
				}
			}
			return err
		})
		return id != "", err
	})
	return id, err
}

// kill kills the leader of a task's shard and waits for the failover.
func (r *run) kill(ctx context.Context, id string) error {
	t, err := ledger.ParseTaskID(id)
	if err != nil {
		return fmt.Errorf("crew: %w", err)
	}
	leaders, err := r.cluster.Leaders(ctx)
	if err != nil {
		return err
	}
	if r.killed = r.cluster.Node(leaders[t.Shard()]); r.killed == nil {
		return fmt.Errorf("crew: shard %d has no leader", t.Shard())
	}
	if _, err := r.counted(ctx); err != nil { // a killed node loses its unrecorded calls
		return err
	}
	r.killed.Kill()
	began := time.Now()
	r.rep.Killed = r.killed.ID
	err = until(ctx, "every shard has a leader again", func() (bool, error) {
		now, err := r.cluster.Leaders(ctx)
		for shard := range leaders {
			if now[shard] == "" || now[shard] == r.killed.ID {
				return false, err
			}
		}
		return true, err
	})
	r.line("SIGKILL to node %s, the leader of that task's shard; failover takes %d ms", r.killed.ID, time.Since(began).Milliseconds())
	return err
}

// restart restarts the killed node.
func (r *run) restart(ctx context.Context) error {
	if err := r.killed.Restart(ctx); err != nil {
		return err
	}
	r.line("node %s is back", r.killed.ID)
	return nil
}

// verify verifies every node's ledger, retrying until all heads match.
func (r *run) verify(ctx context.Context) error {
	return until(ctx, "the ledgers of all nodes are equal", func() (bool, error) {
		var first api.LedgerVerification
		for i, c := range r.nodes {
			v, err := c.Verify(ctx)
			if err != nil {
				return false, err
			}
			if i == 0 {
				first = v
			}
			if !v.OK || !equal(v, first) {
				return false, nil
			}
		}
		for _, h := range first.Heads {
			r.rep.Records += h.Size
		}
		r.rep.Verified = true
		return true, nil
	})
}

func equal(a, b api.LedgerVerification) bool {
	if len(a.Heads) != len(b.Heads) {
		return false
	}
	for i := range a.Heads {
		if a.Heads[i] != b.Heads[i] {
			return false
		}
	}
	return true
}

// line prints a progress line. say does the same, but only in the run with Quorate.
func (r *run) line(format string, args ...any) {
	if !r.cfg.JSON {
		fmt.Fprintf(r.cfg.Out, "%6.1fs  %s\n", time.Since(r.began).Seconds(), fmt.Sprintf(format, args...))
	}
}

func (r *run) say(p *workspace, format string, args ...any) {
	if p.quorate {
		r.line(format, args...)
	}
}

// print writes the human-readable report.
func (r *run) print() {
	row := func(what string, with, without any) {
		fmt.Fprintf(r.cfg.Out, "  %-42s %-14v %v\n", what, with, without)
	}
	of := func(f found) string { return fmt.Sprintf("%d of %d", f.Work, len(work)) }
	w, o := r.rep.With, r.rep.Without
	fmt.Fprintf(r.cfg.Out, "\nThe same script, %.1f s\n", r.rep.Seconds)
	row("", "with Quorate", "without")
	row("functions in the repository", of(w), of(o))
	row("commits with others' unfinished work", w.Mixed, o.Mixed)
	row("deploys of one release", w.Deploys, o.Deploys)
	fmt.Fprint(r.cfg.Out, "\nModel cost by agent and task\n")
	for _, c := range r.rep.Costs {
		fmt.Fprintf(r.cfg.Out, "  %-42s %-44s %2d calls %6d tokens  %.4f\n", c.Agent, cmp.Or(c.Task, "no task"), c.Calls, c.Tokens, c.Money)
	}
	fmt.Fprintf(r.cfg.Out, "No agent received the service's API key, and it appears in none of %d files, logs, records and responses.\n", r.rep.Searched)
	fmt.Fprint(r.cfg.Out, "\nLost without Quorate\n")
	for _, l := range o.Lost {
		fmt.Fprintf(r.cfg.Out, "  %s\n", l)
	}
	fmt.Fprintf(r.cfg.Out, "\nNode %s was killed during the run. The ledger has %d records, identical on all nodes.\n", r.rep.Killed, r.rep.Records)
}
