package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/execagent"
)

type agentCmd struct {
	Run        agentRunCmd      `cmd:"" help:"Run a command as an agent."`
	Add        agentAddCmd      `cmd:"" help:"Add a remote A2A agent."`
	List       agentListCmd     `cmd:"" help:"List agents."`
	Get        agentGetCmd      `cmd:"" help:"Show an agent."`
	Evidence   agentEvidenceCmd `cmd:"" help:"Show an agent's good and bad results by capability and version."`
	Deregister agentDropCmd     `cmd:"" help:"Deregister an agent."`

	Test        agentTestCmd        `cmd:"" help:"Test how an agent handles failures, and certify it."`
	Certificate agentCertificateCmd `cmd:"" help:"Show, export or revoke an agent's certificate."`
	Demand      agentDemandCmd      `cmd:"" help:"Show or set the certificates that a fleet requires."`

	Leaders  agentLeadersCmd  `cmd:"" help:"List the leader agent of each fleet."`
	Autonomy agentAutonomyCmd `cmd:"" help:"Show or set the trust tier that agents need to work without approval."`
}

func (*agentCmd) Help() string {
	return `An agent registers with an ID and capabilities, or with a Works With Agents capability manifest in JSON or YAML. The cluster stores all manifest fields. It shows identity_sig as unverified, because the specification does not define which data is signed; register a signing key for a verifiable identity.

A heartbeat reports the agent's status: healthy, degraded, busy, stuck, offline or draining. The status affects ranking. A host with many agents can batch their heartbeats: POST /v1/agents/heartbeats {"heartbeats":[{"agent_id":"a1","load":0.3}]}.`
}

type agentRunCmd struct {
	apiFlags   `embed:""`
	ID         string        `required:"" help:"Agent ID."`
	Name       string        `help:"Deployment name. Agents with the same fleet, name and version share their evidence and certificate."`
	Can        []string      `required:"" placeholder:"ACTION:TARGET" help:"Capabilities of the agent; the target * matches any target."`
	Fleet      string        `help:"Receive only the tasks of this fleet and of the fleets that name it as a pool. Default: the token's fleet, or else all open fleets."`
	Max        int           `default:"1" help:"Maximum number of concurrent tasks."`
	Timeout    time.Duration `help:"Time limit for one task."`
	Grace      time.Duration `default:"5s" help:"Time between SIGTERM and SIGKILL when a command is stopped."`
	Drain      time.Duration `default:"1m" help:"How long running commands may continue after the first signal. A second signal stops them immediately."`
	Deregister bool          `help:"Deregister the agent on exit."`
	Blueprint  string        `placeholder:"ID" help:"Blueprint that the agent runs on; see quorate blueprint list."`
	Model      string        `help:"Model that the agent uses. Changing it invalidates the agent's certificate."`
	Source     []string      `sep:"none" placeholder:"PATH" help:"File or directory that is part of the agent's version, such as a prompt or imported modules. The program and the scripts in its arguments always are."`
	Revision   string        `placeholder:"TEXT" help:"Text that is part of the agent's version, such as the digest of a container image."`
	Handoffs   bool          `help:"Accept handoffs when the cluster picks the receiver. The task's JSON includes the handoff context."`
	LastLine   bool          `help:"Use only the last line of standard output as the result, and write the earlier lines to the task log."`
	OutageExit []int         `env:"-" placeholder:"CODE" help:"Exit codes besides 69 that mean an outage, such as 6,7,28 for curl. A task without a retry policy is then retried for 30 minutes."`
	logsFlag   `embed:""`
	Command    []string `arg:"" passthrough:"" help:"Command to run, after --. It reads the task's JSON on standard input, writes the result to standard output, and exits with 0 on success. It has no terminal, so it cannot prompt for a password."`
	logFlags   `embed:""`

	exitCodeFlags   `embed:""`
	agentStateFlags `embed:""`
}

func (*agentRunCmd) Help() string {
	return `The command's environment has QUORATE_TASK_ID, QUORATE_EPOCH, QUORATE_ATTEMPT, QUORATE_IDEMPOTENCY_KEY, QUORATE_ACTION, QUORATE_TARGET, QUORATE_AGENT_ID, QUORATE_FLEET_ID, QUORATE_AFFINITY (empty without a key), QUORATE_CUSTOMER (unchanged without a customer), QUORATE_DEPENDENCIES (the IDs of --after), QUORATE_OUTCOME_FILE and QUORATE_STEP_SOCKET. A traced task adds TRACEPARENT and TRACESTATE.

If the task's input is a JSON string, as with "submit --lines", QUORATE_TASK_INPUT contains its text. The variable is unset for any other input, and for a string that contains NUL or exceeds 64 KiB. Standard input always has the whole task.

The command inherits the agent's environment, but not its flags. To send a script's own quorate commands to the same cluster, set QUORATE_API or QUORATE_LOGIN instead of --api or --login.

QUORATE_TASK_KEY is the task API key for the credential proxy; see "quorate help model-calls". Under an administrator's login, it contains a token for this agent alone, named task-keys, which is created once the cluster has a credential and revoked at exit. It is replaced every 7 days, and expires after 14.

Output that is not JSON is stored as a JSON string, with invalid UTF-8 replaced by U+FFFD. It can be UTF-8 or UTF-16, with or without a byte-order mark; JSON in any other encoding fails the task. "task output" prints the original bytes.

When the command exits, its process group is killed. A stop sends SIGTERM to the group, and if that has no handler, to other groups. After --grace, or if the agent dies, all are killed. On macOS, only the group is signalled. If the command or its interpreter is missing, the agent exits at startup with code 2.

Unacknowledged outcomes are kept in quorate/agents below $STATE_DIRECTORY, $XDG_STATE_HOME or ~/.local/state, readable only by the user. If that is not writable, the agent warns and uses memory.`
}

// Run runs the agent until it receives a signal, then drains its running tasks.
func (c *agentRunCmd) Run(ctx context.Context, con console) error {
	c.Patience = 0 // an agent retries until the cluster is back
	cl, err := c.client()
	if err != nil {
		return err
	}
	defer cl.Close()
	m := api.Manifest{AgentID: c.ID, Name: c.Name, FleetID: c.Fleet, Dedicated: c.Fleet != "", Handoffs: c.Handoffs, Blueprint: c.Blueprint}
	if m.Metadata, err = json.Marshal(agentMetadata{Model: c.Model, Slots: c.Max}); err != nil {
		return usageError{err}
	}
	for _, s := range c.Can {
		action, target, err := api.SplitCapability(s)
		if err != nil {
			return usageError{err}
		}
		m.Capabilities = append(m.Capabilities, api.Capability{Action: action, Target: target})
	}
	c.Command = withoutDashes(c.Command)
	if err := checkExecutable(c.Command); err != nil {
		return usageError{err}
	}
	codes := c.exitCodes()
	codes.Outage = c.OutageExit
	headers := taskHeaderEnv()
	keys := &taskKeys{flags: c.apiFlags, own: cl, manifest: &m, con: con}
	defer keys.close(ctx)
	a, err := c.newAgent(execagent.Config{Client: cl, Manifest: m, Command: c.Command, Max: c.Max, Timeout: c.Timeout,
		Grace: c.Grace, Drain: c.Drain, Logger: c.logger(con.err), HideLog: !c.Logs, ExitCodes: codes, Sources: c.Source, Revision: c.Revision,
		LastLine: c.LastLine, Dependencies: true, Env: func(l api.Lease) []string { return append(headers(l), keys.env(ctx, l)...) }})
	if err != nil {
		return usageError{err}
	}
	warnOfCodingAgent(con, c.Command)
	if c.LogFormat == "text" && isTerminal(con.err) {
		say(con.err, "agent %s is waiting for tasks; see them with `quorate task list`, and stop with Ctrl-C\n", c.ID)
	}
	defer c.delegate(ctx, con, cl, &m)()
	defer reapOrphans()()
	over, end := context.WithCancel(context.Background())
	defer end()
	context.AfterFunc(ctx, func() { // after the first signal, a second one aborts
		again, stop := signal.NotifyContext(over, os.Interrupt, syscall.SIGTERM)
		defer stop()
		if <-again.Done(); over.Err() == nil {
			a.Abort()
		}
	})
	err = a.Run(ctx)
	if c.Deregister {
		end, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
		defer cancel()
		err = cmp.Or(err, cl.Deregister(end, c.ID))
	}
	return err
}

type agentListCmd struct {
	apiFlags `embed:""`
	Can      string `placeholder:"ACTION:TARGET" help:"List only agents with this capability, best ranked first."`
	State    string `help:"Filter by state."`
	Fleet    string `env:"-" help:"Filter by fleet."`
	onePage  `embed:""`
}

func (*agentListCmd) Help() string {
	return `LOAD is the load that the agent reports, or else the share of its slots that hold a task. 3/? means three tasks and an unknown number of slots.

An agent whose last five tasks failed is suspended, and backs off from each capability for which a better agent exists. The verdicts fail and unknown, lost leases and refusals by a gate count as failures, but permanent failures and releases do not.

During backoff, the agent gets one trial task after each pause. The pause starts at 5 s and doubles up to 30 s, as long as the other agents complete tasks.

The backoff ends when an attempt succeeds, the agent registers another version, or no better agent remains.

"quorate task why" and "quorate agent list" (state draining) show the end of the backoff and the agent's last error.

The column REASON also counts abandoned handlers, which still run after their stop signal and have lost their slots. See "quorate help timeouts".

A better agent is healthy and covers the whole capability: code:* covers code:go, but not the reverse. It must also have completed a task in the last 10 s without failing five times since, or be running a task with no failure since its last success. If all capable agents fail, none backs off.`
}

func (c *agentListCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	f := api.AgentFilter{State: c.State, FleetID: c.Fleet, Limit: c.Limit, Cursor: c.Cursor}
	var err error
	if f.Action, f.Target, err = capability(c.Can); err != nil {
		return err
	}
	p, err := cl.Agents(ctx, f)
	if err != nil {
		return err
	}
	if err := measureLoads(ctx, cl, p.Agents); err != nil && !c.JSON {
		say(con.err, "warning: the loads may be too low, because not all tasks were counted: %v\n", err)
	}
	if c.JSON {
		return printJSON(con.out, p)
	}
	printList(con.out, "AGENT STATE CAPABILITIES SUCCESS LOAD NODE LAST-SEEN REASON", p.Agents, func(a api.Agent) []string {
		if a.Rank != nil { // for the requested capability
			a.Success = a.Rank.Success
		}
		return []string{a.AgentID, a.State, capabilities(a), fmt.Sprintf("%.2f", a.Success), loadText(&a), dash(a.NodeID), ago(a.LastHeartbeat), short(a.StateReason, 40)}
	})
	if p.Recommended != "" {
		say(con.out, "recommended: %s\n", p.Recommended)
	}
	printNextCursor(con, p.NextCursor)
	return nil
}

func capabilities(a api.Agent) string {
	var caps []string
	for _, c := range a.Capabilities {
		caps = append(caps, c.Action+":"+c.Target)
	}
	return short(strings.Join(caps, ","), 60)
}

type agentGetCmd struct {
	apiFlags `embed:""`
	ID       string `arg:"" help:"Agent ID."`
	JSON     bool   `name:"json" help:"Print JSON."`
}

func (*agentGetCmd) Help() string {
	return `An agent's record has three lists of capabilities:

capabilities: The capabilities that the manifest declares.

available_capabilities: The capabilities for which the agent can receive tasks now.

authorised_capabilities: An optional allowlist that an administrator sets with PUT /v1/registry/ID/permit {"capabilities":["deploy:staging"]}.`
}

func (c *agentGetCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	a, err := cl.Agent(ctx, c.ID)
	if err != nil || c.JSON {
		return asJSON(con, a, err)
	}
	return say(con.out, "agent         %s\nstate         %s %s\ncapabilities  %s\nversion       %s\nsuccess       %.2f (%d good, %d failed or judged wrong)\nnode          %s\nlast seen     %s ago\ndeployment    %s\n",
		a.AgentID, a.State, a.StateReason, capabilities(a), dash(a.AgentVersion), a.Success, a.Completed, a.Failed, dash(a.NodeID), ago(a.LastHeartbeat), dash(a.Deployment))
}

type agentDropCmd struct {
	apiFlags `embed:""`
	ID       string `arg:"" help:"Agent ID."`
}

func (c *agentDropCmd) Run(ctx context.Context, cl *client.Client) error {
	return cl.Deregister(ctx, c.ID)
}

type agentAddCmd struct {
	apiFlags `embed:""`
	A2A      string   `name:"a2a" required:"" placeholder:"URL" help:"URL of the A2A agent card, or of the host that serves it."`
	ID       string   `help:"Agent ID to register. Default: the agent's host name."`
	Can      []string `placeholder:"ACTION:TARGET" help:"Capabilities of the agent. Default: the skills in its card."`
	Fleet    string   `help:"Fleet of the agent."`
	Max      int      `placeholder:"N" help:"Maximum number of concurrent tasks. Default: 8."`
	Token    string   `name:"its-token" placeholder:"@-" help:"Pass @- to read the remote agent's token from standard input."`
	Header   string   `name:"its-header" placeholder:"TEXT" help:"Header that carries the token, with @- as the placeholder, such as 'x-api-key: @-'. Default: the card's scheme, or Authorization: Bearer."`
	JSON     bool     `name:"json" help:"Print JSON."`

	Dedicated bool `help:"Give the agent only its fleet's tasks. Implied by a closed fleet and by a fleet's token."`
}

func (*agentAddCmd) Help() string {
	return `--a2a takes the agent's origin, its endpoint or the URL of its card. Each skill on the agent's card becomes the capability SKILL:*. --can overrides this list.

A private address must be on the allowlist. The cluster rejects its own address, because tasks would loop. Deregistering the agent cancels its remote tasks and reassigns them.

A fleet's administrator can add remote agents, which are dedicated to the fleet and whose hosts must be on the allowlist. The fleet's tokens cannot replace or deregister one that a cluster administrator added.

The remote task's status message, including a request for input, appears as the task's progress, {"state": …, "says": …}, within 5 s. To reply, send the agent a message that names the task. If the remote task returns a single text or data part, that part is the result. Otherwise the result is {"artifacts": […]}. If there are no artifacts, the final status message is converted in the same way.

Within one attempt, an exactly_once or best_effort message is never resent if it may have been delivered. Redirects are not followed.

  - If the message meets a rate limit, the task is released without using an attempt. The agent gets no new task during the stated delay.
  - If the connection fails 12 times, the attempt fails, with not_done for an exactly_once task.
  - If the response is lost, invalid or a server error, the node tracks the task that ListTasks shows. If none is listed, an exactly_once task becomes unknown, and an at_least_once task is sent again with the same messageId.
  - If the request is rejected, or the remote task ends as REJECTED or CANCELED, the task fails without a retry. FAILED fails only the attempt. An exactly_once task is verified or rolled back after any of these states, unless the status message has the data part {"not_done": true}.
  - If GetTask fails 36 times, an at_least_once attempt fails. An exactly_once task becomes unknown, unless it has a verifier or a rollback, in which case polling continues.
  - If the remote agent no longer knows the task, an exactly_once task becomes unknown, and an at_least_once attempt fails. An attempt that times out ends in the same way, after CancelTask.
  - If the result exceeds --max-payload, an exactly_once task becomes unknown, and an at_least_once task fails. Neither is retried, and the error gives the size.
  - After a lost response, the remote agent may still be working. A verifier's "no" is therefore accepted only after the attempt timeout. Without an attempt timeout, the wait is the lease duration, and at least 60 s.
  - The next attempt first looks for the earlier remote task and tracks it if it is still running. For exactly_once tasks, this also works when another remote agent gets the attempt, but not when an ordinary worker does.
  - The checkpoint keeps the remote task's ID, so you can still fetch an oversized result from the remote agent.`
}

func (c *agentAddCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	in := api.NewRemoteAgent{URL: c.A2A, AgentID: c.ID, Can: c.Can, FleetID: c.Fleet, MaxTasks: c.Max, Header: c.Header, Dedicated: c.Dedicated}
	var err error
	if in.Token, err = secretFlag(con, "token", "--its-token", c.Token); err != nil {
		return err
	}
	v, err := cl.AddRemoteAgent(ctx, in)
	if err != nil || c.JSON {
		return asJSON(con, v, err)
	}
	if in.Token != "" && !v.Sealed {
		if err := say(con.err, "warning: the cluster has no key, so the token is stored unencrypted in its data files and backups\n"); err != nil {
			return err
		}
	}
	return say(con.out, "%s now receives tasks for %s. To remove it, run `quorate agent deregister %s`\n", v.AgentID, strings.Join(v.Can, ", "), v.AgentID)
}

type agentLeadersCmd struct {
	apiFlags `embed:""`
	Fleet    string `help:"Filter by fleet."`
	JSON     bool   `name:"json" help:"Print JSON."`
}

func (c *agentLeadersCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	list, err := cl.FleetLeaders(ctx, c.Fleet)
	if err != nil || c.JSON {
		return asJSON(con, list, err)
	}
	return printList(con.out, "FLEET LEADER TERM SINCE CANDIDATES", list.Leaders, func(l api.FleetLeader) []string {
		return []string{l.FleetID, dash(l.LeaderID), strconv.FormatUint(l.Term, 10), ago(l.Since), dash(strings.Join(l.Candidates, " "))}
	})
}

type agentAutonomyCmd struct {
	apiFlags    `embed:""`
	Fleet       string `default:"*" help:"Fleet to show or change; * is the default for all fleets."`
	Tier        string `help:"Minimum trust tier for unapproved tasks: learning, reliable or trusted. Agents below it receive only approved tasks."`
	MinEvidence int    `placeholder:"N" help:"With --tier: an agent's version also needs this many results for the task's capability, at a success rate that reaches the tier. Without it, a new agent counts as reliable."`
	Remove      bool   `help:"Remove the fleet's setting, so that the default applies."`
	JSON        bool   `name:"json" help:"Print JSON."`
}

// Run shows or sets the trust tier that a fleet's agents need to run tasks without approval.
func (c *agentAutonomyCmd) Run(ctx context.Context, con console, cl *client.Client) (err error) {
	switch {
	case c.MinEvidence != 0 && (c.Tier == "" || c.Remove):
		return usageError{errors.New("--min-evidence requires --tier, and cannot be combined with --remove")}
	case c.Remove:
		err = cl.RemoveAutonomy(ctx, c.Fleet)
	case c.Tier != "":
		_, err = cl.SetAutonomy(ctx, api.Autonomy{FleetID: c.Fleet, Tier: c.Tier, MinEvidence: c.MinEvidence})
	}
	if err != nil {
		return err
	}
	v, err := cl.Autonomy(ctx, c.Fleet)
	if err != nil || c.JSON {
		return asJSON(con, v, err)
	}
	if c.Fleet == "*" {
		if err := say(con.err, "This is the default. A fleet's own setting overrides it; show that with --fleet.\n"); err != nil {
			return err
		}
	}
	switch {
	case v.Tier == "":
		return say(con.out, "fleet %s: any agent can receive any task\n", c.Fleet)
	case v.MinEvidence > 0:
		return say(con.out, "fleet %s: agents below tier %s, or with fewer than %d results for the task's capability, receive only approved tasks\n", c.Fleet, v.Tier, v.MinEvidence)
	}
	return say(con.out, "fleet %s: agents below tier %s receive only approved tasks\n", c.Fleet, v.Tier)
}

// withoutDashes removes the leading "--" that kong leaves in passthrough arguments.
func withoutDashes(args []string) []string {
	if len(args) > 0 && args[0] == "--" {
		return args[1:]
	}
	return args
}

// checkExecutable returns an error if the command cannot be executed. An agent with such a command would fail
// every task.
func checkExecutable(command []string) error {
	if len(command) == 0 {
		return nil // a later check reports the missing command
	}
	name := command[0]
	path, err := exec.LookPath(name)
	switch {
	case err == nil:
		return checkInterpreter(path)
	case strings.ContainsAny(name, " \t"):
		return fmt.Errorf("command %q not found: pass its arguments as separate words, or use sh -c", name)
	case errors.Is(err, exec.ErrNotFound):
		return fmt.Errorf("command %q not found in PATH", name)
	case errors.Is(err, os.ErrNotExist):
		return fmt.Errorf("command %q not found", name)
	case errors.Is(err, os.ErrPermission):
		return fmt.Errorf("command %q is not executable by this user", name)
	}
	return fmt.Errorf("cannot run command %q: %w", name, errors.Unwrap(err))
}

// maxShebangBytes is the number of bytes of a shebang line that Linux reads.
const maxShebangBytes = 256

// checkInterpreter returns an error if a script's interpreter is missing. The kernel would misleadingly
// report that the script itself does not exist.
func checkInterpreter(script string) error {
	head, err := readPrefix(script, maxShebangBytes)
	if err != nil {
		return nil // a program can be executable but unreadable
	}
	line, isScript := bytes.CutPrefix(head, []byte("#!"))
	if !isScript {
		return nil
	}
	line, _, _ = bytes.Cut(line, []byte("\n"))
	if bytes.HasSuffix(line, []byte("\r")) {
		return fmt.Errorf("%q has CR LF line endings, which break its #! line: save it with LF endings", script)
	}
	words := strings.Fields(string(line))
	if len(words) > 1 && filepath.Base(words[0]) == "env" && !strings.HasPrefix(words[1], "-") && !strings.Contains(words[1], "=") {
		words = words[1:]
	}
	if len(words) == 0 {
		return nil
	}
	if _, err := exec.LookPath(words[0]); errors.Is(err, os.ErrNotExist) || errors.Is(err, exec.ErrNotFound) {
		return fmt.Errorf("%q needs the interpreter %q, which was not found", script, words[0])
	}
	return nil
}

type agentEvidenceCmd struct {
	apiFlags `embed:""`
	ID       string `arg:"" help:"Agent ID."`
	JSON     bool   `name:"json" help:"Print JSON."`
}

func (c *agentEvidenceCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	all, err := cl.AgentEvidence(ctx, c.ID)
	if err != nil || c.JSON {
		return asJSON(con, all, err)
	}
	if len(all.Evidence) == 0 {
		return say(con.out, "agent %s has no results yet\n", c.ID)
	}
	printList(con.out, "CAPABILITY VERSION GOOD BAD SUCCESS LAST NOTE", all.Evidence, func(e api.Evidence) []string {
		success, note := "-", ""
		if e.Good+e.Bad > 0 {
			success = fmt.Sprintf("%.2f", e.Good/(e.Good+e.Bad))
		}
		switch {
		case e.Version != all.Version || all.Version == "":
			note = "earlier version"
		case e.Degraded:
			note = "degraded (suspended)"
		}
		return []string{e.Capability, dash(e.Version), fmt.Sprintf("%.1f", e.Good), fmt.Sprintf("%.1f", e.Bad), success, ago(e.LastAt), dash(note)}
	})
	return nil
}
