package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger/proof"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

type ledgerCmd struct {
	Log        ledgerLogCmd        `cmd:"" help:"Show audit records."`
	Verify     ledgerVerifyCmd     `cmd:"" help:"Verify an export or proof offline, or verify and compare the nodes' audit logs."`
	Export     ledgerExportCmd     `cmd:"" help:"Export audit records as JSON Lines, including the hashed bytes."`
	Prove      ledgerProveCmd      `cmd:"" help:"Print an audit record with its inclusion proof."`
	Checkpoint ledgerCheckpointCmd `cmd:"" help:"Create a signed audit checkpoint."`
	Erase      ledgerEraseCmd      `cmd:"" help:"Erase a finished task's text from every node. See quorate help erasure."`
	Retention  retentionCmd        `cmd:"" help:"Show or set retention for finished tasks, idempotency keys and audit records."`
	Archive    ledgerArchiveCmd    `cmd:"" help:"Archive expired audit records and list the archives."`
	Keys       ledgerKeysCmd       `cmd:"" help:"Print the public keys that verify checkpoints."`
}

type recordFilter struct {
	apiFlags   `embed:""`
	Agent      string `help:"Filter by agent."`
	Person     string `help:"Filter by person: the actor, the approver, or someone behind a new task."`
	Task       string `task:"" help:"Filter by task."`
	Verb       string `help:"Filter by audit verb, such as submit or approve. For a task's action, use --can."`
	Detail     string `env:"-" placeholder:"TEXT" help:"Filter by text in the detail. A caller's reason is not searched."`
	Fleet      string `help:"Filter by fleet."`
	From       string `help:"Start date (UTC) or time (RFC 3339)."`
	To         string `help:"End date (UTC) or time (RFC 3339), exclusive."`
	Guarantee  string `help:"Filter by guarantee level."`
	Regulation string `help:"Filter by regulation reference."`
	Session    string `help:"Filter by session."`
	Can        string `placeholder:"ACTION:TARGET" help:"Filter by capability; * is a wildcard."`
	Shard      int    `default:"-1" help:"Filter by shard; -1 means all shards."`
}

func (c *recordFilter) filter() (api.AuditFilter, error) {
	f := api.AuditFilter{AgentID: c.Agent, TaskID: c.Task, Verb: c.Verb, FleetID: c.Fleet, GuaranteeLevel: c.Guarantee, Shard: c.Shard,
		RegulationRef: c.Regulation, SessionID: c.Session, Person: c.Person, Detail: c.Detail}
	var err error
	if f.Action, f.Target, err = capability(c.Can); err != nil {
		return f, err
	}
	for _, t := range []struct {
		in  string
		out *time.Time
	}{{c.From, &f.From}, {c.To, &f.To}} {
		if *t.out, err = time.Parse(time.DateOnly, t.in); err != nil && t.in != "" {
			if *t.out, err = time.Parse(time.RFC3339, t.in); err != nil {
				return f, usageError{fmt.Errorf("invalid time %q; use a date such as 2026-12-27, or a time such as 2026-12-27T09:30:00Z", t.in)}
			}
		}
	}
	return f, nil
}

type ledgerLogCmd struct {
	recordFilter `embed:""`
	onePage      `embed:""`
	Stale        bool `help:"Read the node's local copy, which may be stale. Works without a quorum."`
}

func (*ledgerLogCmd) Help() string {
	return `--person matches a record's actor and approver. In the record that creates a task, it also matches the submitters of the task's ancestors, the authors of its schedule, and the fleet admins who created their tokens. Case is ignored, and ann matches ann@example.com.

--verb verified --detail "says yes" lists the effects that a verifier found already done. The other answers are "says no", "says partly" and "says can't tell".

A change to a control has the fields token_id, object, old and new. The table shows what differs, and --json both values. Webhooks never get the values, and the event stream has them only for callers that may read the audit log.

This command, the event stream and webhooks show a caller's reason as text, or as [erased]. They add note_salt. The DIGEST in the record's [note N DIGEST] is the SHA-256 of that salt followed by the text.`
}

func (c *ledgerLogCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	f, err := c.filter()
	if err != nil {
		return err
	}
	f.Limit, f.Cursor = c.Limit, c.Cursor
	if c.Stale {
		ctx = api.WithStale(ctx)
	}
	unindexed := f.Person != "" || f.Detail != "" || strings.Contains(c.Can+c.Verb, "*")
	p, err := cl.Audit(ctx, f)
	for err == nil && unindexed && p.NextCursor != "" && len(p.Records) < c.Limit { // a node returns a short page when its search time is up
		found := p.Records
		f.Limit, f.Cursor = c.Limit-len(found), p.NextCursor
		p, err = cl.Audit(ctx, f)
		p.Records = append(found, p.Records...)
	}
	if err != nil || c.JSON {
		return asJSON(con, p, err)
	}
	printList(con.out, "RECORD TIME VERB TASK CHANGE WHO EPOCH CODE DETAIL", p.Records, func(r api.Record) []string {
		change := r.To
		if r.From != "" && r.From != r.To {
			change = r.From + "→" + r.To
		}
		who := cmp.Or(r.AgentID, r.Actor)
		if (r.Verb == "cancel" || r.Verb == "charge_adjust" || r.Approver != "" || r.Object != "") && r.AgentID != "" && r.Actor != "" { // show both the person and the affected agent
			who = r.Actor + ", " + r.AgentID
		}
		return []string{fmt.Sprintf("%d/%d", r.Shard, r.Seq), r.Time.Format("2006-01-02T15:04:05.000Z"), r.Verb, dash(r.TaskID), dash(change),
			dash(who), strconv.FormatUint(r.Epoch, 10), dash(r.Code), recordDetail(&r)}
	})
	if len(p.Records) == 0 && c.Agent != "" {
		say(con.err, "--agent matches only agents; for a person, use --person\n")
	}
	printArchived(con, p.Archived)
	printNextCursor(con, p.NextCursor)
	return nil
}

// recordDetail returns the last column of the log.
func recordDetail(r *api.Record) string {
	var parts []string
	add := func(label, value string) {
		if value != "" {
			parts = append(parts, label+value)
		}
	}
	if r.Approver != "" {
		add(r.Action+":", r.Target)
		add("", short(r.Evidence, 50))
	}
	width := 50
	if r.Verb == "credential_use" { // the name of a tool is at the end
		width = 200
	}
	add("", cmp.Or(r.Object, short(r.Detail, width)))
	for pair := range slices.Chunk(strings.Fields(r.Evidence), 2) {
		if name, is := strings.CutPrefix(pair[0], "evidence."); is && r.Verb == "compliance" {
			add(name+" ", pair[len(pair)-1])
		}
	}
	add("", short(strings.Join(r.Changes(), ", "), 200))
	if r.From == "" {
		add("child of ", r.ParentTaskID)
	}
	add("for ", strings.Join(r.Requesters, ", "))
	add("token ", r.TokenID)
	return strings.Join(parts, "; ")
}

type ledgerExportCmd struct {
	recordFilter `embed:""`
	Out          string `short:"o" placeholder:"FILE" help:"Write the whole log to FILE, plus FILE.checkpoint and FILE.keys for offline verification."`
}

func (*ledgerExportCmd) Help() string {
	return `An export with a fleet's token includes that fleet's records and only the hash of every other record. A compliance report from it covers that fleet, and needs --fleet to be verified.

"quorate ledger verify FILE --fleet F" proves that the included records are in the signed log. It cannot prove that no record of the fleet was withheld, so without --fleet it rejects such a file. The file includes the records that report a loss of history, because they concern every fleet.`
}

func (c *ledgerExportCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	f, err := c.filter()
	if err != nil {
		return err
	}
	if c.Out != "" {
		if f != (api.AuditFilter{Shard: -1}) {
			return usageError{errors.New("--out exports the whole log so that it can be verified; remove the filters")}
		}
		return c.exportWhole(ctx, con, cl)
	}
	if f == (api.AuditFilter{Shard: -1}) {
		in, err := cl.AuditExport(ctx, "")
		if err != nil {
			return err
		}
		defer in.Close()
		_, err = io.Copy(con.out, in)
		return err
	}
	archived, err := cl.Archived(ctx)
	if err != nil {
		return err
	}
	printArchived(con, archived.Archived)
	e := json.NewEncoder(con.out)
	return cl.Export(ctx, f, func(r api.Record) error { return e.Encode(r) })
}

type ledgerVerifyCmd struct {
	apiFlags   `embed:""`
	File       string `arg:"" optional:"" help:"Export, archive, proof or report to verify offline. Without it, the nodes recompute their Merkle trees and the results are compared."`
	Checkpoint string `placeholder:"FILE" help:"Signed checkpoint that the log must match or extend. Default: FILE.checkpoint, or the one embedded in the proof."`
	Keys       string `placeholder:"FILE" help:"Trusted public keys, one per line. Default: FILE.keys."`
	Signatures int    `help:"Number of signatures required. Default: a majority of the keys."`
	Fleet      string `help:"Accept an export made with a token of this fleet, which withholds all other records."`
	Export     string `placeholder:"FILE" help:"Export that an unsigned report was built from. Default: the file that the report names."`
	RowsOnly   bool   `help:"Accept an unsigned report, such as one of an earlier release, if its rows match their records. Deleted rows and changed totals go unnoticed."`
	All        bool   `help:"Verify every cluster member, not only the nodes in --api."`
	JSON       bool   `name:"json" help:"Print JSON."`

	targets []verifyTarget
	older   *proof.Checkpoint // --checkpoint, if the log is checked to extend it
}

func (*ledgerVerifyCmd) Help() string {
	return `If the log does not extend --checkpoint, the error names the first shard that differs. A checkpoint has only one hash per shard, so naming the first changed record needs the offline form, with the older export (old.jsonl) beside its checkpoint. If records after the checkpoint are already archived, verify against a node, without a file. One signature by a current or removed node suffices for the older checkpoint.

A report from an export is not signed. Verification builds it again from the export and compares the two, so a missing or altered export fails. Keep the export with the files beside it, and name it with --export if it has moved.

Over the admin socket or a reverse proxy, one node relays the others' results for --all.`
}

// Run verifies a file offline, or asks each node to verify its audit log and prints the first bad
// record of each shard. It fails if two nodes have different histories.
func (c *ledgerVerifyCmd) Run(ctx context.Context, con console) error {
	if c.File != "" {
		return c.offline(con)
	}
	if c.Fleet != "" {
		return usageError{errors.New("--fleet applies only to an export; name its file")}
	}
	if c.Export != "" || c.RowsOnly {
		return usageError{errors.New("--export and --rows-only apply only to a report; name its file")}
	}
	for _, url := range c.API {
		c.targets = append(c.targets, verifyTarget{api: []string{url}})
	}
	if c.All {
		if err := c.members(ctx); err != nil {
			return err
		}
	}
	all, unreachable, err := c.verifyNodes(ctx)
	if err == nil && c.Checkpoint != "" {
		c.older, err = onNodes(c.apiFlags, c.API, func(cl *client.Client) (*proof.Checkpoint, error) { return c.compareCheckpoint(ctx, cl) })
	}
	if err != nil {
		return err
	}
	if c.JSON {
		if err := printJSON(con.out, map[string]any{"nodes": all, "extends_checkpoint": c.older != nil}); err != nil {
			return err
		}
	} else {
		var rows [][]string
		for _, v := range all {
			for _, h := range v.Heads {
				state := paint(con.out, green, "ok")
				for _, b := range v.Bad {
					if b.Shard == h.Shard {
						state = paint(con.out, red, fmt.Sprintf("bad at record %d: %s", b.Seq, b.Reason))
					}
				}
				rows = append(rows, []string{v.NodeID, strconv.Itoa(int(h.Shard)), strconv.FormatUint(h.Size, 10), short(h.Hash, 20), state})
			}
		}
		table(con.out, "NODE SHARD RECORDS HEAD STATE", rows)
	}
	err = compareLedgers(all, func(node int, shard uint32, size uint64) (api.LedgerHead, error) {
		return c.targets[node].headAt(ctx, c.apiFlags, shard, size)
	})
	if err == nil && !c.JSON {
		c.printExtension(con)
	}
	if err == nil && len(unreachable) > 0 {
		return api.Errorf(503, 7, "not_all_verified", api.RetryLater, "no response from %s; the other nodes agree", strings.Join(unreachable, ", ")).
			WithHint("retry when those nodes are up")
	}
	return err
}

// compareLedgers returns an error if a node has a bad record or two nodes have different histories. For
// each shard, every log must be a prefix of the longest one. headAt fetches a node's tree head at a
// given size.
func compareLedgers(all []api.LedgerVerification, headAt func(node int, shard uint32, size uint64) (api.LedgerHead, error)) error {
	type end struct {
		node int
		api.LedgerHead
	}
	longest := map[uint32]end{}
	for i, v := range all {
		if !v.OK {
			return api.Errorf(500, 7, "ledger_corrupt", api.RetryLater, "node %s, shard %d: first bad record %d: %s", v.NodeID, v.Bad[0].Shard, v.Bad[0].Seq, v.Bad[0].Reason).
				WithHint("on a single node, run `quorate start` with --self-rescue. A node with peers repairs itself; verify again after its log reports the repair")
		}
		for _, h := range v.Heads {
			if l, ok := longest[h.Shard]; !ok || h.Size > l.Size {
				longest[h.Shard] = end{i, h}
			}
		}
	}
	for i, v := range all {
		for _, h := range v.Heads {
			l := longest[h.Shard]
			had := l.LedgerHead
			if h.Size < l.Size && h.Size > 0 {
				var err error
				if had, err = headAt(l.node, h.Shard, h.Size); err != nil {
					return notCompared(err, v.NodeID, all[l.node].NodeID)
				}
			}
			if i != l.node && h.Size > 0 && had.Hash != h.Hash {
				return api.Errorf(500, 7, "ledgers_differ", api.RetryNo, "shard %d: nodes %s and %s have different histories within the first %d records", h.Shard, all[l.node].NodeID, v.NodeID, h.Size).
					WithHint("keep both data directories, since each may hold records that the other lost. Run `quorate doctor` on a third node to see which history the cluster follows. " +
						"To recover the other history, use `quorate restore --from-survivor`; to discard it, run `quorate node remove` and then `quorate node add`")
			}
		}
	}
	return nil
}

// notCompared returns the error for two histories that could not be compared.
func notCompared(err error, a, b string) error {
	e := api.Errorf(500, 7, "ledgers_not_compared", api.RetryLater, "each node's audit log verifies, but those of %s and %s could not be compared: %v", a, b, err)
	if known, ok := errors.AsType[*api.Error](err); ok {
		e.Hint = known.Hint
	}
	return e
}

type ledgerArchiveCmd struct {
	apiFlags `embed:""`
	List     bool `help:"List archived records without archiving more."`
	JSON     bool `name:"json" help:"Print JSON."`
}

func (*ledgerArchiveCmd) Help() string {
	return `A node writes archives to --archive-dir as zstd-compressed JSON Lines, with a signed audit checkpoint and the public keys. It verifies each archive before deleting the records from its journal. The Merkle tree remains verifiable across archived and current records.`
}

// Run archives expired audit records and lists the ranges removed from the journals.
func (c *ledgerArchiveCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	request := cl.Archive
	if c.List {
		request = cl.Archived
	}
	p, err := request(ctx)
	if err != nil || c.JSON {
		return asJSON(con, p, err)
	}
	var rows [][]string
	for _, r := range p.Runs {
		file := "dropped"
		if r.File != "" {
			file = filepath.Join(p.Directory, r.File)
		}
		rows = append(rows, []string{strconv.Itoa(int(r.Shard)), fmt.Sprintf("%d-%d", r.First, r.Last), file})
	}
	if len(rows) > 0 {
		table(con.out, "SHARD RECORDS ARCHIVE", rows)
	} else if !c.List {
		say(con.err, "no expired records can be archived yet\n")
	}
	printArchived(con, p.Archived)
	return nil
}

// printArchived reports the records that a listing omits because they were archived or dropped.
func printArchived(con console, list []api.Archived) {
	for _, a := range list {
		where := "dropped without an archive"
		if a.Pruned == a.Records {
			where = "pruned by the disk policy"
		}
		if a.File != "" {
			where = fmt.Sprintf("archived on %s, up to %s", a.NodeID, a.File)
		}
		say(con.err, "shard %d: records 1 to %d are not in the journals: %s\n", a.Shard, a.Records, where)
	}
}

type retentionCmd struct {
	apiFlags    `embed:""`
	Fleet       string         `default:"*" help:"Fleet to change; * is the default for all fleets."`
	Tasks       *time.Duration `placeholder:"DURATION" help:"How long to keep finished tasks; 0 keeps them forever."`
	Keys        *time.Duration `placeholder:"DURATION" help:"How long to keep idempotency keys and their tasks; 0 keeps them forever."`
	DeadLetters *time.Duration `env:"-" placeholder:"DURATION" help:"How long to keep dead letters and their descendants; 0 keeps them forever. Default: 14 days, or --tasks if that is longer."`
	Extension   *time.Duration `env:"-" placeholder:"DURATION" help:"How much longer an active session or dependent may keep a task; 0 means not at all. Default: that of fleet *, or 30 days."`
	Records     *time.Duration `placeholder:"DURATION" help:"How long to keep audit records before archiving them (see quorate start --archive-dir); 0 never archives them."`
	Archive     bool           `default:"true" negatable:"" help:"With --records, archive expired records. --no-archive deletes them instead."`
	Remove      bool           `help:"Remove the fleet's settings, so that the defaults apply."`
	By          string         `help:"Name to record in the audit log."`
	JSON        bool           `name:"json" help:"Print JSON."`
}

func (*retentionCmd) Help() string {
	return `A task outlives its period while its session, or a task that runs after it, is unfinished or has finished within that period. A cancelled task also waits until the link of an offline site has cancelled its copy. --extension limits those delays. With --extension 0, a batch that runs for longer than the period loses its early results.

A task also stays while a workflow needs its result, or while its unfinished session may roll it back. "quorate task why" says what keeps a task, and "quorate ledger erase" removes its data at once.`
}

func (c *retentionCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	setsTasks := cmp.Or(c.Tasks, c.Keys, c.DeadLetters, c.Extension) != nil
	if c.Remove && (setsTasks || c.Records != nil) {
		return usageError{errors.New("--remove cannot be combined with --tasks, --keys, --dead-letters, --extension or --records")}
	}
	for _, d := range []*time.Duration{c.Tasks, c.Keys, c.DeadLetters, c.Extension, c.Records} {
		if d != nil && *d%time.Millisecond != 0 {
			return usageError{fmt.Errorf("%v is not a whole number of milliseconds", *d)}
		}
	}
	if c.Remove {
		if err := errors.Join(cl.RemoveRetention(ctx, c.Fleet), cl.RemoveRecordRetention(ctx, c.Fleet)); err != nil {
			return err
		}
	}
	if c.Records != nil {
		if _, err := cl.SetRecordRetention(ctx, api.RecordRetention{FleetID: c.Fleet, RecordsMillis: c.Records.Milliseconds(), NoArchive: !c.Archive, By: c.By}); err != nil {
			return err
		}
	}
	p, err := cl.Retentions(ctx)
	if err != nil {
		return err
	}
	if c.Extension != nil && p.DefaultExtensionMillis == nil {
		return api.Errorf(503, 5, "upgrade_not_finished", api.RetryLater, "the node's release does not support --extension").WithHint("upgrade every node to 0.6.0 or later")
	}
	if setsTasks {
		set, err := cl.SetRetention(ctx, c.changed(&p))
		if err != nil {
			return err
		}
		if set.Warning != "" {
			say(con.err, "warning: %s\n", set.Warning)
		}
		if p, err = cl.Retentions(ctx); err != nil {
			return err
		}
	}
	if c.JSON {
		return printJSON(con.out, p)
	}
	return printRetentions(con, &p)
}

func printRetentions(con console, p *api.RetentionPage) error {
	deadLetters := func(millis *int64) string {
		if millis == nil { // the node is of an older release
			return "-"
		}
		return formatRetention(*millis)
	}
	extension := func(millis *int64) string {
		if millis == nil { // likewise
			return "-"
		}
		return (time.Duration(*millis) * time.Millisecond).String()
	}
	var rows [][]string
	for _, r := range p.Retentions {
		rows = append(rows, []string{r.FleetID, formatRetention(r.TasksMillis), formatRetention(r.KeysMillis), deadLetters(r.DeadLettersKeptMillis),
			dash(r.By), utcTime(*r.SetAt), extension(r.EffectiveExtensionMillis)})
	}
	rows = append(rows, []string{"(default)", formatRetention(p.DefaultMillis), formatRetention(p.DefaultMillis), deadLetters(p.DefaultDeadLettersMillis),
		"-", "-", extension(p.DefaultExtensionMillis)})
	if p.EffectKeysMillis > 0 {
		rows = append(rows, []string{"(effects)", "-", formatRetention(p.EffectKeysMillis), "-", "-", "-", "-"})
	}
	table(con.out, "FLEET TASKS KEYS DEAD-LETTERS BY SET EXTENSION", rows)
	if len(p.Records) == 0 {
		return nil
	}
	say(con.out, "\n")
	return printList(con.out, "FLEET RECORDS THEN BY SET", p.Records, func(r api.RecordRetention) []string {
		then := "archived"
		if r.NoArchive {
			then = "dropped"
		}
		return []string{r.FleetID, formatRetention(r.RecordsMillis), then, dash(r.By), utcTime(*r.SetAt)}
	})
}

// changed returns the fleet's current retention settings, with the values of any given flags applied.
func (c *retentionCmd) changed(p *api.RetentionPage) api.Retention {
	r := api.Retention{FleetID: c.Fleet, TasksMillis: p.DefaultMillis, KeysMillis: p.DefaultMillis, By: c.By}
	for _, name := range []string{"*", c.Fleet} {
		for _, x := range p.Retentions {
			if x.FleetID == name {
				r.TasksMillis, r.KeysMillis = x.TasksMillis, x.KeysMillis
				r.DeadLettersMillis = x.DeadLettersMillis
			}
		}
	}
	if c.Tasks != nil {
		r.TasksMillis = c.Tasks.Milliseconds()
	}
	if c.Keys != nil {
		r.KeysMillis = c.Keys.Milliseconds()
	}
	if c.DeadLetters != nil {
		r.DeadLettersMillis = new(c.DeadLetters.Milliseconds())
	}
	if c.Extension != nil { // otherwise the cluster keeps the stored value
		r.ExtensionMillis = new(c.Extension.Milliseconds())
	}
	return r
}

func formatRetention(ms int64) string {
	if ms == 0 {
		return "forever"
	}
	return (time.Duration(ms) * time.Millisecond).String()
}

// onNodes creates a client for the given addresses, calls request with it, and closes it.
func onNodes[T any](f apiFlags, addrs []string, request func(*client.Client) (T, error)) (response T, err error) {
	f.API = addrs
	cl, err := f.client()
	if err != nil {
		return response, err
	}
	defer cl.Close()
	return request(cl)
}

// verifyTarget is a node whose audit log is verified.
type verifyTarget struct {
	api  []string
	node string // the member that a node at api must ask; empty: that node itself
}

func (t verifyTarget) verify(ctx context.Context, f apiFlags) (api.LedgerVerification, error) {
	return onNodes(f, t.api, func(cl *client.Client) (api.LedgerVerification, error) {
		if t.node != "" {
			return cl.VerifyLedgerOf(ctx, t.node)
		}
		return cl.VerifyLedger(ctx)
	})
}

func (t verifyTarget) headAt(ctx context.Context, f apiFlags, shard uint32, size uint64) (api.LedgerHead, error) {
	return onNodes(f, t.api, func(cl *client.Client) (api.LedgerHead, error) {
		if t.node != "" {
			return cl.LedgerHeadOf(ctx, t.node, shard, size)
		}
		return cl.LedgerHeadAt(ctx, shard, size)
	})
}

// verifyNodes asks each node to verify its audit log. It then reduces c.targets to the nodes that responded.
func (c *ledgerVerifyCmd) verifyNodes(ctx context.Context) (all []api.LedgerVerification, unreachable []string, err error) {
	var answered []verifyTarget
	for _, t := range c.targets {
		switch v, bad := t.verify(ctx, c.apiFlags); {
		case bad == nil:
			all, answered = append(all, v), append(answered, t)
		case ctx.Err() == nil && (errors.Is(bad, client.ErrNoAnswer) || problem(bad).Code == "node_unreachable"):
			unreachable, err = append(unreachable, cmp.Or(t.node, t.api[0])), bad
		default:
			return nil, nil, bad
		}
	}
	if len(all) > 0 {
		err = nil
	}
	c.targets = answered
	return all, unreachable, err
}

// members sets c.targets to all cluster members. Each is asked directly if the client has learned its
// address. Over the admin socket or through a proxy, the responding node asks on the client's behalf.
func (c *ledgerVerifyCmd) members(ctx context.Context) error {
	cl, err := c.client()
	if err != nil {
		return err
	}
	defer cl.Close()
	v, err := cl.Cluster(ctx)
	if err != nil {
		return err
	}
	urls := cl.URLs()
	addressOf := func(n api.NodeStatus) int {
		return slices.IndexFunc(urls, func(u string) bool { return strings.HasSuffix(u, "://"+n.APIAddr) })
	}
	direct := slices.ContainsFunc(v.Nodes, func(n api.NodeStatus) bool { return addressOf(n) >= 0 })
	c.targets = nil
	for _, n := range v.Nodes {
		switch i := addressOf(n); {
		case n.Role != "member":
		case i >= 0:
			c.targets = append(c.targets, verifyTarget{api: urls[i : i+1]})
		case direct: // nodes do not list a member that is down
			scheme, _, _ := strings.Cut(urls[0], "://")
			c.targets = append(c.targets, verifyTarget{api: []string{scheme + "://" + n.APIAddr}})
		default:
			c.targets = append(c.targets, verifyTarget{api: c.API, node: n.NodeID})
		}
	}
	return nil
}
