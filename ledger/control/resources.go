package control

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/internal/rawjson"
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// Resource limits.
const (
	MaxResources           = 1 << 10  // per kind and fleet
	MaxResourceNameBytes   = 128      // for each of kind, fleet and name
	MaxResourceBytes       = 64 << 10 // JSON of one resource
	MaxResourceSecretBytes = maxSealedBytes
	MaxResourceTotalBytes  = 32 << 20 // per cluster
	resourceFixedBytes     = 256      // counted per resource, in addition to its JSON and secret
)

// Expected revisions with a special meaning. Any other must equal the stored [Resource.Revision].
const (
	NoRevision  uint64 = 0         // the resource must not exist
	AnyRevision uint64 = 1<<64 - 1 // unconditional
)

// ResourceID identifies a [Resource].
type ResourceID struct {
	Kind  string
	Fleet string // empty: cluster-wide
	Name  string
}

// SecretName returns the name by which [SecretReseal] refers to the resource.
func (id ResourceID) SecretName() string { return id.key() }

func (id ResourceID) key() string { return id.Kind + "\x00" + id.Fleet + "\x00" + id.Name }

func (id ResourceID) append(dst []byte) []byte {
	return wire.AppendString(wire.AppendString(wire.AppendString(dst, id.Kind), id.Fleet), id.Name)
}

func readResourceID(r *wire.Reader) ResourceID { return ResourceID{r.Str(), r.Str(), r.Str()} }

func (id ResourceID) validate(by string) string {
	switch {
	case id.Kind == "" || id.Name == "" || strings.Contains(id.Kind+id.Fleet+id.Name, "\x00"):
		return "a resource needs a kind and a name, without NUL characters"
	case max(len(id.Kind), len(id.Fleet), len(id.Name)) > MaxResourceNameBytes:
		return fmt.Sprintf("the kind, fleet or name exceeds %d bytes", MaxResourceNameBytes)
	case len(by) > wire.MaxNameBytes:
		return fmt.Sprintf("the caller name exceeds %d bytes", wire.MaxNameBytes)
	}
	return ""
}

// Resource is a configuration object of any kind. Its content is opaque to the ledger, so a new
// kind needs no new command.
type Resource struct {
	ResourceID
	// Revision is the sequence number of the last put's audit record. It never repeats, even if
	// the resource is deleted and created again. Re-encrypting the secret does not change it.
	Revision uint64
	JSON     []byte
	Key      string // CA hash of the cluster key that decrypts Sealed; empty: no secret
	Sealed   []byte
	By       string
	Millis   int64

	request uint64 // of the last put
}

func (x *Resource) size() int { return resourceFixedBytes + len(x.JSON) + len(x.Sealed) }

func (x *Resource) append(dst []byte) []byte {
	dst = wire.AppendBytes(wire.AppendUint(x.ResourceID.append(dst), x.Revision), x.JSON)
	dst = wire.AppendBytes(wire.AppendString(dst, x.Key), x.Sealed)
	return wire.AppendUint(wire.AppendInt(wire.AppendString(dst, x.By), x.Millis), x.request)
}

func (x *Resource) read(r *wire.Reader) {
	*x = Resource{readResourceID(r), r.Uint(), r.Bytes(), r.Str(), r.Bytes(), r.Str(), r.Int(), r.Uint()}
}

// ResourcePut creates or replaces a resource. Outcome.Epoch holds the resource's revision. The
// outcome is [shard.Exists] if the revision is not the expected one, and [shard.MailboxFull] at a limit.
type ResourcePut struct {
	ResourceID
	Expect     uint64 // expected revision
	Request    uint64 // random; lets a retry of a successful put succeed; 0: none
	JSON       []byte
	KeepSecret bool // keep the stored secret; Key and Sealed must be empty
	Key        string
	Sealed     []byte
	By         string
}

// ResourceDelete deletes a resource. The outcome is [shard.Exists] if it has another revision than Expect.
type ResourceDelete struct {
	ResourceID
	Expect uint64
	By     string
}

// Resource returns a resource, or nil. Callers must not modify it.
func (c *Control) Resource(id ResourceID) *Resource { return c.resources.get(id.key()) }

// Resources returns the resources of a kind, sorted by fleet and name, or all resources if kind is
// empty. Callers must not modify them.
func (c *Control) Resources(kind string) []*Resource {
	if kind != "" {
		kind += "\x00"
	}
	return slices.Clone(c.resources.withPrefix(kind))
}

func (x *ResourcePut) validate() string {
	switch {
	case len(x.JSON) == 0 || len(x.JSON) > MaxResourceBytes:
		return fmt.Sprintf("the JSON has %d bytes; it must have 1 to %d", len(x.JSON), MaxResourceBytes)
	case len(x.Sealed) > MaxResourceSecretBytes || len(x.Key) > wire.MaxNameBytes:
		return fmt.Sprintf("the encrypted secret exceeds %d bytes, or its key hash %d", MaxResourceSecretBytes, wire.MaxNameBytes)
	case (x.Key == "") != (len(x.Sealed) == 0), x.KeepSecret && x.Key != "":
		return "a secret must be encrypted, and cannot be both kept and replaced"
	}
	return x.ResourceID.validate(x.By)
}

func revisionConflict(have uint64) shard.Outcome {
	return shard.Outcome{Code: shard.Exists, Epoch: have, Detail: fmt.Sprintf("the current revision is %d", have)}
}

func (c *Control) resourcePut(x *ResourcePut) shard.Outcome {
	return c.storeResource(x, func(stored *Resource) { c.recordResource(shard.VerbResourcePut, stored, x.By, "") })
}

// storeResource applies x. If that changes the resource, it calls record, which must write one audit record.
func (c *Control) storeResource(x *ResourcePut, record func(*Resource)) shard.Outcome {
	if detail := x.validate(); detail != "" {
		return invalid(detail)
	}
	old, known := c.resources.value(x.key())
	next := &Resource{x.ResourceID, c.journal.Head.Seq + 1, x.JSON, x.Key, x.Sealed, x.By, c.now, x.Request}
	if x.KeepSecret {
		next.Key, next.Sealed = old.Key, old.Sealed
	}
	switch {
	case x.Request != 0 && x.Request == old.request:
		return shard.Outcome{Replayed: true, Epoch: old.Revision}
	case x.Expect != AnyRevision && x.Expect != old.Revision:
		return revisionConflict(old.Revision)
	case bytes.Equal(old.JSON, next.JSON) && bytes.Equal(old.Sealed, next.Sealed):
		return shard.Outcome{Replayed: true, Epoch: old.Revision}
	case c.keyRetired(x.Key):
		return shard.Outcome{Code: shard.BadState, Detail: "the secret is encrypted with a retired cluster key"}
	}
	if detail := c.exceedsResourceLimit(next, known); detail != "" {
		return shard.Outcome{Code: shard.MailboxFull, Detail: detail}
	}
	c.resources.put(next)
	c.purgeSchedule(&old, next.JSON)
	record(next)
	return shard.Outcome{Epoch: next.Revision}
}

func (c *Control) resourceDelete(x *ResourceDelete) shard.Outcome {
	old := c.resources.get(x.key())
	switch {
	case x.validate(x.By) != "":
		return invalid(x.validate(x.By))
	case old == nil:
		return shard.Outcome{Code: shard.NotFound, Detail: "there is no such resource"}
	case x.Expect != AnyRevision && x.Expect != old.Revision:
		return revisionConflict(old.Revision)
	}
	c.resources.remove(x.key())
	c.purgeSchedule(old, nil)
	c.recordResource(shard.VerbResourceDelete, old, x.By, "")
	c.endPurge(old)
	return shard.Outcome{}
}

func (c *Control) recordResource(verb string, x *Resource, by, note string) {
	c.record(shard.Record{Verb: verb, Actor: by, Fleet: x.Fleet, Epoch: x.Revision, ResultDigest: wire.Digest(x.JSON), Pack: pinnedPacks(x),
		Detail: wire.Cut(c.journal.RecordText(wire.ResourceDetail(x.Kind, x.Name)+note), wire.MaxDetailBytes)})
}

// ScheduleResource is the kind of the resources that define cron schedules. Submitters write them, so they have
// limits of their own and cannot use up the space of the administrators' configuration.
const ScheduleResource = "schedule"

// purgeSchedule asks for a schedule's former task to be removed from the disk, unless the next definition keeps it.
func (c *Control) purgeSchedule(old *Resource, next []byte) {
	if old.Kind == ScheduleResource && !bytes.Equal(rawjson.MemberOf(old.JSON, `"task"`), rawjson.MemberOf(next, `"task"`)) {
		key := append([]byte{rowResource}, old.key()...)
		c.purged = append(c.purged, shard.KeyRange{key, key})
	}
}

// Purgeable returns the rows whose older versions must leave the disk after the next Freeze. It is a local hint.
func (c *Control) Purgeable() []shard.KeyRange { return c.purged }

// Limits of the resources of kind [ScheduleResource].
const (
	MaxSchedules          = 1 << 14  // per fleet
	MaxFleetScheduleBytes = 16 << 20 // per fleet
	MaxScheduleTotalBytes = 64 << 20 // per cluster
)

// exceedsResourceLimit names the limit that storing next would exceed, if any. The flag known says that it
// replaces a resource.
func (c *Control) exceedsResourceLimit(next *Resource, known bool) string {
	schedule := next.Kind == ScheduleResource
	count, own, total := 0, next.size(), next.size()
	for _, other := range c.resources.rows {
		if (other.Kind == ScheduleResource) != schedule {
			continue
		}
		if other.Kind == next.Kind && other.Fleet == next.Fleet {
			if other.Name == next.Name {
				continue
			}
			count, own = count+1, own+other.size()
		}
		total += other.size()
	}
	switch {
	case !schedule && !known && count >= MaxResources:
		return fmt.Sprintf("the limit is %d per kind and fleet", MaxResources)
	case !schedule && total > MaxResourceTotalBytes:
		return fmt.Sprintf("all resources together may take %d bytes", MaxResourceTotalBytes)
	case schedule && (count >= MaxSchedules || own > MaxFleetScheduleBytes):
		return fmt.Sprintf("a fleet may have %d schedules, which may take %d bytes together", MaxSchedules, MaxFleetScheduleBytes)
	case schedule && total > MaxScheduleTotalBytes:
		return fmt.Sprintf("all schedules together may take %d bytes", MaxScheduleTotalBytes)
	}
	return ""
}

// FleetResource is the resource kind of a fleet's record.
const FleetResource = "fleet"

// pinnedPacks returns the comma-separated packs that a fleet's record pins. Its audit record names them, so
// that the log alone shows which packs applied at any time.
func pinnedPacks(x *Resource) string {
	if x.Kind != FleetResource {
		return ""
	}
	var names []string
	for b := rawjson.MemberOf(x.JSON, `"pinned_packs"`); len(b) > 1; {
		b = rawjson.SkipSpace(b[1:]) // after the bracket or a comma
		n := rawjson.Length(b)
		name, ok := rawjson.DecodeString(b[:n])
		if !ok {
			break
		}
		names, b = append(names, name), rawjson.SkipSpace(b[n:])
	}
	return strings.Join(names, ",")
}

// BackupResource is the kind of the resources that [BackupReport] stores.
const BackupResource = "backup"

// BackupReport records that a backup succeeded or failed. It writes an audit record, and stores the
// report as a resource, in place of the earlier one with that name.
type BackupReport struct {
	Name    string // of the resource
	Request uint64 // see ResourcePut
	JSON    []byte
	By      string
	Failed  bool
	Detail  string // for the audit record
}

func (c *Control) backupReport(x *BackupReport) shard.Outcome {
	put := &ResourcePut{ResourceID: ResourceID{Kind: BackupResource, Name: x.Name}, Expect: AnyRevision, Request: x.Request, JSON: x.JSON, By: x.By}
	return c.storeResource(put, func(stored *Resource) {
		verb := shard.VerbBackup
		if x.Failed {
			verb = shard.VerbBackupFailed
		}
		c.record(shard.Record{Verb: verb, Actor: x.By, ResultDigest: wire.Digest(stored.JSON), Detail: wire.Cut(c.journal.RecordText(x.Detail), wire.MaxDetailBytes)})
	})
}
