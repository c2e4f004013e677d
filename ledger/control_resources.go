package ledger

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
)

// Since Format3.
const (
	kindResourcePut    kind = 230
	kindResourceDelete kind = 231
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
	return appendString(appendString(appendString(dst, id.Kind), id.Fleet), id.Name)
}

func readResourceID(r *reader) ResourceID { return ResourceID{r.string(), r.string(), r.string()} }

func (id ResourceID) validate(by string) string {
	switch {
	case id.Kind == "" || id.Name == "" || strings.Contains(id.Kind+id.Fleet+id.Name, "\x00"):
		return "a resource needs a kind and a name, without NUL characters"
	case max(len(id.Kind), len(id.Fleet), len(id.Name)) > MaxResourceNameBytes:
		return fmt.Sprintf("the kind, fleet or name exceeds %d bytes", MaxResourceNameBytes)
	case len(by) > maxNameBytes:
		return fmt.Sprintf("the caller name exceeds %d bytes", maxNameBytes)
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
	dst = appendBytes(appendUint(x.ResourceID.append(dst), x.Revision), x.JSON)
	dst = appendBytes(appendString(dst, x.Key), x.Sealed)
	return appendUint(appendInt(appendString(dst, x.By), x.Millis), x.request)
}

func (x *Resource) read(r *reader) {
	*x = Resource{readResourceID(r), r.uint(), r.bytes(), r.string(), r.bytes(), r.string(), r.int(), r.uint()}
}

// ResourcePut creates or replaces a resource. Outcome.Epoch holds the resource's revision. The
// outcome is [Exists] if the revision is not the expected one, and [MailboxFull] at a limit.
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

func (*ResourcePut) kind() kind { return kindResourcePut }

// Append implements Command.
func (c *ResourcePut) Append(dst []byte) []byte {
	dst = appendUint(appendUint(c.ResourceID.append(appendHead(dst, kindResourcePut)), c.Expect), c.Request)
	dst = appendBool(appendBytes(dst, c.JSON), c.KeepSecret)
	return appendString(appendBytes(appendString(dst, c.Key), c.Sealed), c.By)
}

func (c *ResourcePut) read(r *reader) {
	*c = ResourcePut{readResourceID(r), r.uint(), r.uint(), r.bytes(), r.bool(), r.string(), r.bytes(), r.string()}
}

// ResourceDelete deletes a resource. The outcome is [Exists] if it has another revision than Expect.
type ResourceDelete struct {
	ResourceID
	Expect uint64
	By     string
}

func (*ResourceDelete) kind() kind { return kindResourceDelete }

// Append implements Command.
func (c *ResourceDelete) Append(dst []byte) []byte {
	return appendString(appendUint(c.ResourceID.append(appendHead(dst, kindResourceDelete)), c.Expect), c.By)
}

func (c *ResourceDelete) read(r *reader) {
	*c = ResourceDelete{readResourceID(r), r.uint(), r.string()}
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
	case len(x.Sealed) > MaxResourceSecretBytes || len(x.Key) > maxNameBytes:
		return fmt.Sprintf("the encrypted secret exceeds %d bytes, or its key hash %d", MaxResourceSecretBytes, maxNameBytes)
	case (x.Key == "") != (len(x.Sealed) == 0), x.KeepSecret && x.Key != "":
		return "a secret must be encrypted, and cannot be both kept and replaced"
	}
	return x.ResourceID.validate(x.By)
}

func revisionConflict(have uint64) Outcome {
	return Outcome{Code: Exists, Epoch: have, Detail: fmt.Sprintf("the current revision is %d", have)}
}

func (c *Control) resourcePut(x *ResourcePut) Outcome {
	return c.storeResource(x, func(stored *Resource) { c.recordResource(VerbResourcePut, stored, x.By, "") })
}

// storeResource applies x. If that changes the resource, it calls record, which must write one audit record.
func (c *Control) storeResource(x *ResourcePut, record func(*Resource)) Outcome {
	if detail := x.validate(); detail != "" {
		return invalid(detail)
	}
	old, known := c.resources.value(x.key())
	next := &Resource{x.ResourceID, c.journal.head.Seq + 1, x.JSON, x.Key, x.Sealed, x.By, c.now, x.Request}
	if x.KeepSecret {
		next.Key, next.Sealed = old.Key, old.Sealed
	}
	switch {
	case x.Request != 0 && x.Request == old.request:
		return Outcome{Replayed: true, Epoch: old.Revision}
	case x.Expect != AnyRevision && x.Expect != old.Revision:
		return revisionConflict(old.Revision)
	case bytes.Equal(old.JSON, next.JSON) && bytes.Equal(old.Sealed, next.Sealed):
		return Outcome{Replayed: true, Epoch: old.Revision}
	case c.keyRetired(x.Key):
		return Outcome{Code: BadState, Detail: "the secret is encrypted with a retired cluster key"}
	}
	if detail := c.exceedsResourceLimit(next, known); detail != "" {
		return Outcome{Code: MailboxFull, Detail: detail}
	}
	c.resources.put(next)
	c.purgeSchedule(&old, next.JSON)
	record(next)
	return Outcome{Epoch: next.Revision}
}

func (c *Control) resourceDelete(x *ResourceDelete) Outcome {
	old := c.resources.get(x.key())
	switch {
	case x.validate(x.By) != "":
		return invalid(x.validate(x.By))
	case old == nil:
		return Outcome{Code: NotFound, Detail: "there is no such resource"}
	case x.Expect != AnyRevision && x.Expect != old.Revision:
		return revisionConflict(old.Revision)
	}
	c.resources.remove(x.key())
	c.purgeSchedule(old, nil)
	c.recordResource(VerbResourceDelete, old, x.By, "")
	c.endPurge(old)
	return Outcome{}
}

func (c *Control) recordResource(verb string, x *Resource, by, note string) {
	c.record(Record{Verb: verb, Actor: by, Fleet: x.Fleet, Epoch: x.Revision, ResultDigest: digest(x.JSON), Pack: pinnedPacks(x),
		Detail: cut(c.journal.recordText(x.Kind+"/"+x.Name+note), maxDetailBytes)})
}

// ScheduleResource is the kind of the resources that define cron schedules. Submitters write them, so they have
// limits of their own and cannot use up the space of the administrators' configuration.
const ScheduleResource = "schedule"

// purgeSchedule asks for a schedule's former task to be removed from the disk, unless the next definition keeps it.
func (c *Control) purgeSchedule(old *Resource, next []byte) {
	if old.Kind == ScheduleResource && !bytes.Equal(memberOf(old.JSON, `"task"`), memberOf(next, `"task"`)) {
		key := append([]byte{rowResource}, old.key()...)
		c.purged = append(c.purged, KeyRange{key, key})
	}
}

// Purgeable returns the rows whose older versions must leave the disk after the next Freeze. It is a local hint.
func (c *Control) Purgeable() []KeyRange { return c.purged }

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
	for b := memberOf(x.JSON, `"pinned_packs"`); len(b) > 1; {
		b = skipSpace(b[1:]) // after the bracket or a comma
		n := jsonLength(b)
		name, ok := decodeString(b[:n])
		if !ok {
			break
		}
		names, b = append(names, name), skipSpace(b[n:])
	}
	return strings.Join(names, ",")
}

// Since Format3.
const kindBackupReport kind = 219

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

func (*BackupReport) kind() kind { return kindBackupReport }

// Append implements Command.
func (c *BackupReport) Append(dst []byte) []byte {
	dst = appendBytes(appendUint(appendString(appendHead(dst, kindBackupReport), c.Name), c.Request), c.JSON)
	return appendString(appendBool(appendString(dst, c.By), c.Failed), c.Detail)
}

func (c *BackupReport) read(r *reader) {
	*c = BackupReport{r.string(), r.uint(), r.bytes(), r.string(), r.bool(), r.string()}
}

func (c *Control) backupReport(x *BackupReport) Outcome {
	put := &ResourcePut{ResourceID: ResourceID{Kind: BackupResource, Name: x.Name}, Expect: AnyRevision, Request: x.Request, JSON: x.JSON, By: x.By}
	return c.storeResource(put, func(stored *Resource) {
		verb := VerbBackup
		if x.Failed {
			verb = VerbBackupFailed
		}
		c.record(Record{Verb: verb, Actor: x.By, ResultDigest: digest(stored.JSON), Detail: cut(c.journal.recordText(x.Detail), maxDetailBytes)})
	})
}
