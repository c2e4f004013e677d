package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/backup"
	"github.com/quorate/quorate/node/client"
)

type backupCmd struct {
	Create backupCreateCmd `cmd:"" default:"withargs" help:"Back up a running cluster. The word create is optional."`
	Verify backupVerifyCmd `cmd:"" help:"Check a backup file offline."`
}

// Help points to scheduled backups.
func (backupCmd) Help() string {
	return `"quorate backup FILE", "quorate backup DIR" and "quorate backup -" create a backup; see "quorate backup create --help". For backups on a schedule, start a node with --backup-dir.

A schedule needs no token. The directory must support file locks. With
--disk-budget, it must be outside the data directory. Nodes that share a
directory take one backup per interval between them, and need the same
settings.

On a full disk, the backup fails and only its partial file is removed, so
leave space for one file more than --backup-keep. On the data directory's
disk, a backup stops short of --disk-reserve.

Files are named CLUSTER-TIME-ID-SEQUENCE.qbk, where ID is the start of the
cluster ID. The node deletes old files only after it has written, synced and
verified a new one.`
}

type backupCreateCmd struct {
	apiFlags `embed:""`
	Path     string `arg:"" placeholder:"FILE|DIR|-" help:"File to create, a directory in which to create a file named after the cluster and time, or - for standard output."`
	JSON     bool   `name:"json" help:"Print JSON."`
}

func (backupCreateCmd) Help() string {
	return `Writes a running cluster to one file. It shows all shards at one instant, and includes every write acknowledged before the backup began. Writes wait less than a second for it, or up to three seconds if the nodes are too slow for that. The audit hash chains are recomputed during the backup. Memory use stays low regardless of cluster size.

A backup contains inputs, results and the audit log unencrypted, so protect it like the nodes' disks. It identifies the cluster key but does not contain it: keep the key for as long as you keep the backup.

With -, the summary goes to standard error, and one shard at a time passes through a temporary file. If a node that has an unread shard stops or runs out of space, a backup to a pipe fails, and one to a file starts over.

For backups on a schedule, start a node with --backup-dir. To restore a backup, see "quorate restore --help".`
}

// warningRecorder is a client that warns if the cluster cannot record a backup.
type warningRecorder struct {
	*client.Client
	con console
}

// RecordBackup implements backup.Recorder.
func (r warningRecorder) RecordBackup(ctx context.Context, report api.BackupReport) error {
	if abs, err := filepath.Abs(report.File); err == nil && report.File != "-" {
		report.File = abs
	}
	err := r.Client.RecordBackup(ctx, report)
	if err != nil && report.Error == "" {
		say(r.con.err, "warning: the backup is complete, but is missing from the audit log and the metrics: %v\n", err)
	}
	if report.Error == "" {
		r.warnOfDamage(ctx)
	}
	return err
}

const backupHealthTimeout = 2 * time.Second

// explainFailure returns the error of a failed backup. An aborted stream carries no reason, so the remedy for
// damage comes from the health check.
func (r warningRecorder) explainFailure(ctx context.Context, cause error) error {
	ctx, cancel := context.WithTimeout(ctx, backupHealthTimeout)
	defer cancel()
	e := api.Errorf(500, 5, "backup_failed", api.RetryNo, "%v", cause)
	health, _ := r.Doctor(ctx) // the cause matters more
	for _, check := range health.Checks {
		if check.Status == "fail" && (check.Name == "damage" || check.Name == "audit ledger") {
			return e.WithHint("a node's data is damaged; %s", check.Hint)
		}
	}
	return e
}

// warnOfDamage repeats the health check's warning about a backup that omits damaged payloads.
func (r warningRecorder) warnOfDamage(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, backupHealthTimeout)
	defer cancel()
	health, _ := r.Doctor(ctx) // the node also logs the warning
	for _, check := range health.Checks {
		if reportsOmittedPayloads(check) {
			say(r.con.err, "warning: %s\n", check.Detail)
		}
	}
}

func reportsOmittedPayloads(check api.DoctorCheck) bool {
	if check.Code == "" { // a node from before format 8 sends only the text
		return strings.Contains(check.Detail, "omits damaged payloads")
	}
	return check.Code == api.CheckCodeBackupOmitsPayloads
}

func (c *backupCreateCmd) Run(ctx context.Context, con console, cl *client.Client) (err error) {
	start, path, src := time.Now(), c.Path, warningRecorder{cl, con}
	var m backup.Manifest
	switch {
	case path == "":
		return usageError{errors.New("the path is empty; specify a file, a directory or -")}
	case path != "-":
		path, m, err = backup.Write(ctx, src, path, start)
	case isTerminal(con.out):
		return usageError{errors.New("refusing to write a backup to a terminal; redirect standard output")}
	default:
		_ = restrictToOwner(con.out)   // the file may belong to another user, as under sudo
		signal.Ignore(syscall.SIGPIPE) // so that a closed pipe is recorded as a failure
		m, err = backup.Stream(ctx, src, con.out, c.tempDir(), start)
		con.out = con.err
	}
	if err != nil && !errors.As(err, new(*api.Error)) && !errors.Is(err, client.ErrNoAnswer) {
		err = src.explainFailure(ctx, err)
	}
	if err == nil && c.JSON && !m.Consistent {
		say(con.err, inconsistentBackupWarning)
	}
	if err != nil || c.JSON {
		return asJSON(con, map[string]any{"file": path, "manifest": m}, err)
	}
	printManifest(con, m)
	return say(con.out, "\n%s, %s in %.1f s\n", path, mebibytes(m.Size()), time.Since(start).Seconds())
}

// tempDir returns the directory for a streamed backup's temporary file. A container may have no
// writable directory but the node's own.
func (c *backupCreateCmd) tempDir() string {
	f, err := os.CreateTemp("", "quorate-")
	if err == nil {
		_ = errors.Join(f.Close(), os.Remove(f.Name())) // an empty file is harmless
	} else if c.bySocket() {
		return filepath.Dir(strings.TrimPrefix(c.API[0], "unix:"))
	}
	return ""
}

type backupVerifyCmd struct {
	File string `arg:"" placeholder:"FILE|-" help:"Backup file, or - for standard input."`
	JSON bool   `name:"json" help:"Print JSON."`
}

func (backupVerifyCmd) Help() string {
	return `Reads the whole backup, checks its checksums and recomputes its audit hash chains. It lists the tasks that a restore would put in doubt. It needs no cluster and no key. The exit code is 1 if the backup is empty, truncated, altered or not a backup.

With --json, in_doubt gives each task's reason:

  - open_effect: an unfinished exactly_once task. It becomes unknown and is
    verified; a delayed task when it is due.
  - ended_effect: a failed, cancelled or timed-out effect. It may have been
    retried since, so a retry is verified first.
  - lost_child: the backup lacks its child. It runs again from its saved
    steps, and creates the child again. This includes the completed
    at_least_once parent of a detached child, unless its input was erased or
    pruned.
  - lost_dependency: the backup lacks its dependency. It fails.`
}

// Run verifies a backup.
func (c *backupVerifyCmd) Run(con console) error {
	in, name := con.in, "standard input"
	if c.File != "-" {
		f, err := os.Open(c.File)
		if err != nil {
			return fileError(fmt.Errorf("backup: %w", err))
		}
		defer f.Close()
		in, name = f, c.File
	}
	m, err := backup.Inspect(in, name)
	switch {
	case node.NeedsNewerBuild(err):
		return newerFormatError(err)
	case errors.Is(err, backup.ErrDamaged):
		return api.Errorf(500, 5, "backup_damaged", api.RetryNo, "%v", err)
	case err != nil:
		return fileError(err)
	case c.JSON:
		return printJSON(con.out, m)
	}
	printManifest(con, m.Manifest)
	printDoubts(con, m.InDoubt)
	return say(con.out, "\n%s is intact, %s\n", filepath.Base(name), mebibytes(m.Size()))
}

func newerFormatError(err error) error {
	return api.Errorf(500, 5, "newer_format", api.RetryNo, "%v", err)
}

const inconsistentBackupWarning = "warning: this backup's shards were copied at different moments, by an earlier release; " +
	"workflows that ran meanwhile may fail after a restore\n"

func printManifest(con console, m backup.Manifest) {
	say(con.out, "cluster %s  %s  %s\n\n", m.Cluster, m.ClusterID, m.Time.Format(time.RFC3339))
	printList(con.out, "SHARD INDEX ROWS RECORDS HEAD SIZE", m.Contents, func(s backup.Shard) []string {
		return []string{strconv.Itoa(int(s.Shard)), strconv.FormatUint(s.Index, 10), strconv.Itoa(s.Rows), strconv.FormatUint(s.Records, 10), short(s.LedgerHead, 20), mebibytes(s.Bytes)}
	})
	if !m.Consistent {
		say(con.out, "\n"+inconsistentBackupWarning)
	}
	if m.OmitsPayloads {
		say(con.out, "\nwarning: this backup omits damaged payloads\n")
	}
	if m.Authority != "" {
		say(con.out, "\nrestoring this backup requires the cluster key %s\n", m.Authority)
	}
}

func mebibytes(n int64) string { return fmt.Sprintf("%.1f MiB", float64(n)/(1<<20)) }

type restoreCmd struct {
	Backup       string   `arg:"" optional:"" placeholder:"BACKUP" help:"Backup file created by quorate backup."`
	FromSurvivor []string `sep:"none" placeholder:"DIR" help:"Restore from the data directory of a stopped node, instead of from a backup. Repeat the flag for every node that survived."`
	AcceptLost   bool     `name:"accept-lost-shards" help:"With --from-survivor, continue even if no survivor has a usable replica of some shards. Those shards start empty."`
	SkipDamaged  bool     `help:"With --from-survivor, continue without the rows and log entries that no survivor has intact."`
	DataDir      string   `placeholder:"DIR" help:"Where to create the new data directories: DIR for a single member, DIR/ID for several."`
	Member       []string `placeholder:"ID=HOST:PORT" help:"ID and peer address (default port 7701) of a new node. Repeat the flag or separate entries with commas. Default: n1=127.0.0.1:7701."`
	Cluster      string   `placeholder:"NAME" help:"Name of the new cluster. Default: the old name."`
	ClusterKey   string   `placeholder:"FILE" env:"-" help:"The cluster key at the time of the backup. It is checked and stored in the new directories. Default: a survivor's own, or the key given at the first start."`
	AcceptNewKey bool     `help:"The cluster key is lost: use the one in --cluster-key instead. Stored secrets must be set again."`
	NoAuth       bool     `env:"-" help:"Make the new cluster accept callers without a token."`
	Paused       bool     `help:"Run no task, schedule, timer or outbound call until quorate resume. Use it for drills, and to repeat lost changes first."`
	Check        bool     `help:"Verify the backup without restoring it."`
	JSON         bool     `name:"json" help:"Print JSON."`
}

func (restoreCmd) Help() string {
	return `Creates a new cluster from a backup or from a surviving node, and prints a checklist of the next steps.

From a backup: run restore once, with a --member for every node. Each run generates new identities, so directories from different runs cannot be mixed. Copy each DIR/ID to its host. Start each node with --data-dir, --node-id, the peer address that you specified, and --join set to the other nodes' gossip addresses.

After losing quorum (a majority of the disks is permanently lost):

  1. Make sure that the lost nodes cannot return. Otherwise two clusters
     will run the same tasks.
  2. Stop the survivors, and copy their data directories to one host.
  3. Run restore with one --from-survivor for each. It takes each shard
     from its best copy, and never modifies its sources.
  4. Start the new members as above. Keep the old directory as evidence.

A shard's whole log is kept, including entries not known to be committed. Writes that the lost nodes acknowledged after the printed last index are lost.

In a cluster with more nodes than replicas per shard, a node may not have every shard. Restore lists the shards that all survivors lack and stops. With --accept-lost-shards it continues: those shards start empty, and their audit logs record the loss. Likewise, it names the data that is damaged in every copy and stops, unless you pass --skip-damaged.

With --paused, the cluster accepts reads and changes but leases no task, also after a restart. Schedules, deadlines, sleeps, retention, scheduled backups, webhooks, push notifications and remote agents wait. Proxied calls are rejected, and no spans are exported; single sign-on works. After "quorate resume", overdue timers fire and schedules continue with their next time. Never resume a drill.

If root runs restore, the files get the owner of DIR, or of its parent if DIR is new.

Security: a cluster that had a key or required tokens still does, even without --auth. Pass the key from the time of the backup with --cluster-key, here or at the first start; a copy of a node's cluster.key works. A wrong key is rejected. If the key is lost, pass a new one from "quorate keygen" with --accept-new-key. Tokens revoked after the backup become valid again, so restore lists all tokens.

Tasks: unfinished exactly_once tasks that could have run since the backup become unknown and wait for their verify task or a person. Unfinished at_least_once tasks run again. The effects that they cause start as unknown too, whether by a step, a submission, an action, a keyed message or a tool call, and also through other tasks. That ends once their durable sleeps and start delays add up to more than the lost period; to end it sooner, cancel a long-lived task and submit it again.

The cluster has no record of effects or idempotency keys submitted after the backup. For 7 days from the restore, paused or not, every new effect that has a verifier is therefore verified before its first run; "quorate doctor" shows the end. Its verifier needs a worker, and a "no" counts from at most a minute after the restore. Verification protects only an effect with a key of its own, because a generated key depends on the workflow's ID. Other new effects run at once, so check their target systems before a client resubmits them.

The cluster, Raft and event IDs are new. Terms and epochs start above all old values, so agents of the old cluster get stale_lease. These values derive from this host's clock, which must be correct. Audit chains continue after a cluster_restored record.

A rate limit allows no start for one window after a restore, because its later starts are unknown. Event stream cursors of the old cluster get bad_event_id. Compliance reports name the lost period.`
}

// Run restores a cluster, or verifies a backup with --check.
func (c *restoreCmd) Run(ctx context.Context, con console) error {
	if c.Backup == "-" {
		return usageError{fmt.Errorf("restore: the backup must be a file, because it is read more than once; quorate backup verify - checks standard input")}
	}
	if c.Check {
		return c.check(con)
	}
	if c.DataDir == "" || (c.Backup == "") == (strings.Join(c.FromSurvivor, "") == "") {
		return usageError{fmt.Errorf("restore: specify --data-dir and either BACKUP or --from-survivor DIR")}
	}
	if c.SkipDamaged && c.Backup != "" {
		return usageError{errors.New("restore: --skip-damaged needs --from-survivor; a backup must be intact")}
	}
	cfg := node.RestoreConfig{Backup: c.Backup, Survivors: c.FromSurvivor, SkipDamaged: c.SkipDamaged, AcceptLost: c.AcceptLost, DataDir: c.DataDir, Cluster: c.Cluster, Now: time.Now(),
		AcceptNewKey: c.AcceptNewKey, NoAuth: c.NoAuth, Paused: c.Paused}
	var err error
	if cfg.ClusterKey, err = clusterKey(c.ClusterKey, "", slog.New(slog.DiscardHandler)); err != nil {
		return err
	}
	if len(c.Member) == 0 {
		c.Member = []string{"n1=127.0.0.1:7701"}
	}
	for _, m := range c.Member {
		id, addr, ok := strings.Cut(m, "=")
		if !ok {
			return usageError{fmt.Errorf("--member %s: want ID=HOST:PORT", m)}
		}
		if _, err := api.Address(addr, api.PeerPort); err != nil {
			return usageError{fmt.Errorf("--member %s: %w", m, err)}
		}
		cfg.Members = append(cfg.Members, node.RestoreMember{NodeID: id, PeerAddr: addr})
	}
	r, err := node.Restore(ctx, cfg)
	if node.NeedsNewerBuild(err) {
		return newerFormatError(err)
	}
	if err != nil {
		return api.Errorf(500, 5, "restore_failed", api.RetryNo, "%v", err).WithHint("nothing was restored; see `quorate restore --help`")
	}
	if c.JSON {
		return printJSON(con.out, r)
	}
	printRestored(con, r)
	return nil
}

func (c *restoreCmd) check(con console) error {
	if c.Backup == "" {
		return usageError{fmt.Errorf("restore --check: specify a backup file")}
	}
	if fi, err := os.Stat(c.Backup); err != nil {
		return fileError(err)
	} else if fi.Size() == 0 {
		return fileError(fmt.Errorf("%s is empty", c.Backup))
	}
	return (&backupVerifyCmd{File: c.Backup, JSON: c.JSON}).Run(con)
}

func printRestored(con console, r node.Restored) {
	w := con.out
	say(w, "new cluster %s  %s\nrestored from %s\n\n", r.Cluster, r.ClusterID, r.OldClusterID)
	var rows [][]string
	for _, s := range r.Shards {
		row := []string{strconv.Itoa(int(s.Shard)), strconv.FormatUint(s.Index, 10), strconv.FormatUint(s.Records, 10), short(s.LedgerHead, 20)}
		if r.Survivor != nil {
			row = append(row, strconv.FormatUint(s.Commit, 10), strconv.FormatUint(s.Uncertain, 10), dash(s.From))
		}
		rows = append(rows, row)
	}
	head := "SHARD LAST RECORDS HEAD"
	if r.Survivor != nil {
		head += " COMMITTED UNCERTAIN FROM"
	}
	table(w, head, rows)
	if r.Survivor != nil && len(r.Survivor.Shards) > 0 {
		say(w, "\nlost: %s had no replica of shard %s; that data is gone\n", strings.Join(r.Survivor.NodeIDs, ", "), strings.Trim(fmt.Sprint(r.Survivor.Shards), "[]"))
	}
	say(w, "\n")
	printList(w, "NODE RAFT DIRECTORY", r.Nodes, func(n node.RestoredNode) []string {
		return []string{n.NodeID, n.RaftID, n.DataDir}
	})
	if s := r.Survivor; s != nil {
		say(w, "\npossibly lost: an unknown number of writes after index LAST that the other nodes acknowledged without %s.\n", strings.Join(s.NodeIDs, ", "))
		say(w, "kept: UNCERTAIN entries that node FROM did not know to be committed; clients may never have received an acknowledgement for them.\n")
	}
	printDoubts(con, r.InDoubt)
	printRestoredAccess(con, r)
	if r.Paused {
		say(w, "\nthe cluster starts paused, until `quorate resume`; never resume a drill\n")
	} else {
		say(w, "\nthe cluster runs tasks, schedules and webhooks as soon as it starts; for a drill, restore with --paused instead\n")
	}
	flags := ""
	if len(r.Authorities) > 0 && !r.KeyStored {
		flags = " --cluster-key FILE"
	}
	say(w, "\nstart each node with `quorate start --data-dir DIRECTORY --node-id NODE%s …`; see `quorate restore --help`\n", flags)
	printChecklist(con, r.Checklist)
}

// printRestoredAccess prints the restored cluster's security settings, its tokens and any warnings.
func printRestoredAccess(con console, r node.Restored) {
	say(con.out, "\nauthentication: %s\n", r.Authentication)
	for _, a := range r.Authorities {
		say(con.out, "cluster key:    %s\n", a)
	}
	if len(r.Tokens) > 0 {
		say(con.out, "\n")
		printList(con.out, "TOKEN NAME ROLES FLEET EXPIRES", r.Tokens, func(t api.Token) []string {
			return []string{t.ID, t.Name, strings.Join(t.Roles, ","), dash(t.FleetID), tokenExpiry(&t)}
		})
	}
	say(con.out, "\n")
	for _, w := range r.Warnings {
		if !slices.Contains(r.Checklist, w) {
			say(con.out, "warning: %s\n", w)
		}
	}
}

// printChecklist prints numbered steps, with one sentence on each line.
func printChecklist(con console, steps []string) {
	say(con.out, "\nunless this is a drill, follow these steps in order:\n")
	for i, step := range steps {
		sentences := strings.SplitAfter(step, ". ")
		say(con.out, "\n%2d. %s\n", i+1, strings.TrimSpace(sentences[0]))
		for _, sentence := range sentences[1:] {
			say(con.out, "    %s\n", strings.TrimSpace(sentence))
		}
	}
}
