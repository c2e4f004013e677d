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

	"github.com/quorate/quorate/chaos/internal/driver"
	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/chaos/wire"
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// Config configures [Run]. Zero fields take their defaults.
type Config struct {
	// Binary is the quorate executable to run. The default is the running executable.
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
	log     *driver.Progress
	rep     Report
	cluster *proc.Cluster
	nodes   []wire.Client
	admin   *client.Client
	models  *models
}

// rules is a rule pack that requires a person to approve each deploy.
const rules = `pack: effects
version: 1
title: External effects
rules:
  - id: deploy-approval
    title: Deploys need approval
    trigger: {verbs: ["deploy:*"]}
    validations: [{cel: task.approvers >= 1}]
    on_violation: require_approval
    approvers: 1
    message: a person must approve each deploy
`

// Run runs the demo. It returns an error if the demo cannot finish, or if the run with Quorate loses work
// or does not deploy exactly once. It leaves no processes running.
func Run(ctx context.Context, cfg Config) (Report, error) {
	cfg.Out = cmp.Or(cfg.Out, io.Discard)
	r := &run{cfg: cfg, log: driver.NewProgress(cfg.Out, cfg.JSON)}
	err := r.all(ctx)
	r.rep.Seconds = time.Since(r.log.Began).Seconds()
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
	defer r.admin.Close()
	if err := r.connect(ctx, with); err != nil {
		return err
	}
	r.logf(with, "three nodes, one repository; `quorate connect --through-proxy` configures Claude Code, Codex and Gemini CLI")
	if err := r.play(ctx, with); err != nil {
		return err
	}
	if r.rep.With, err = with.inspect(ctx); err != nil {
		return err
	}
	if err := errors.Join(r.costs(ctx), r.checkKeyLeaks(ctx, with), r.verify(ctx)); err != nil {
		return err
	}
	without, err := newWorkspace(ctx, filepath.Join(r.cluster.Dir(), "without"), r.cluster.Binary(), false)
	if err != nil {
		return err
	}
	if err := r.play(ctx, without); err != nil {
		return err
	}
	r.rep.Without, err = without.inspect(ctx)
	return err
}

// logIn logs the demo's user in as an administrator.
func (r *run) logIn(ctx context.Context, p *workspace) error {
	cfg, err := r.cluster.Client(ctx, "you", api.RoleAdmin)
	if err != nil {
		return err
	}
	if r.admin, err = client.New(cfg); err != nil {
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
	if err := r.models.storeCredentials(ctx, p); err != nil {
		return err
	}
	addrs, err := proc.Addrs(1)
	if err != nil {
		return err
	}
	if err := p.serve(ctx, addrs[0]); err != nil {
		return err
	}
	var output string
	for _, args := range [][]string{{"compliance", "put", pack}, {"compliance", "bind", "default", "effects@1"}, {"hook", "install-git"}, {"connect", "--yes", "--through-proxy", "--local", addrs[0]}} {
		if output, err = p.run(ctx, "quorate", args...); err != nil {
			return err
		}
	}
	for _, a := range p.crew {
		if err := a.findModelURL(ctx, output); err != nil {
			return err
		}
	}
	return nil
}

// taskOf finds the task that an agent's session holds.
func (r *run) taskOf(ctx context.Context, agent string) (id string, err error) {
	err = driver.Until(ctx, agent+" has a task", func(ctx context.Context) (bool, error) {
		tasks, err := r.nodes[0].Tasks(ctx)
		for _, t := range tasks {
			if t.AgentID == agent && (t.State == "assigned" || t.State == "running") {
				id = t.TaskID
			}
		}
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
	if _, err := r.awaitCosts(ctx); err != nil { // a killed node would lose the calls it has not recorded yet
		return err
	}
	f, err := driver.KillLeader(ctx, r.cluster, t.Shard())
	if err != nil {
		return fmt.Errorf("crew: %w", err)
	}
	r.rep.Killed = f.Node.ID
	r.log.Printf("SIGKILL to node %s, the leader of that task's shard; failover takes %d ms", f.Node.ID, f.Took.Milliseconds())
	return nil
}

// restart restarts the killed node.
func (r *run) restart(ctx context.Context) error {
	if err := r.cluster.Node(r.rep.Killed).Restart(ctx); err != nil {
		return err
	}
	r.log.Printf("node %s is back", r.rep.Killed)
	return nil
}

// verify verifies every node's ledger, retrying until all heads match.
func (r *run) verify(ctx context.Context) error {
	ledgers, err := driver.VerifyLedgers(ctx, r.nodes, driver.Timeout)
	if err != nil {
		return fmt.Errorf("crew: %w", err)
	}
	r.rep.Records, r.rep.Verified = ledgers.Records(), ledgers.Valid() && ledgers.Equal()
	if !r.rep.Verified {
		return errors.New("crew: the nodes' ledgers are invalid or differ")
	}
	return nil
}

// logf prints a progress line, but only in the run with Quorate.
func (r *run) logf(p *workspace, format string, args ...any) {
	if p.quorate {
		r.log.Printf(format, args...)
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
