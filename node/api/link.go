package api

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"time"
)

// This file has the messages between a link and its two clusters. Package link describes the protocol.

// CarrierAction is the action of the tasks with which a link waits for its copies. Their target is the site's name.
const CarrierAction = "link.carry"

// LinkAgentPrefix starts the agent ID of a link in both of its clusters. The rest is the site's name.
const LinkAgentPrefix = "link."

// Limits of a link.
const (
	MaxLinkHeld         = 1000      // tasks of one capability that it holds
	MaxLinkHeldTotal    = 8000      // tasks that it holds in one direction
	MaxLinkCapabilities = 100       // patterns in one direction
	LinkBatchBytes      = 256 << 10 // payloads in one message, unless it has only one
)

// LinkRef identifies the link that sends a request.
type LinkRef struct {
	Site     string        `json:"site"`
	FleetID  string        `json:"fleet_id,omitempty"`
	Identity *SiteIdentity `json:"identity,omitempty" doc:"Set in requests to the hub, and only there"`
}

// SiteIdentity distinguishes a site from other devices with its link file, and from copies of its data directory.
type SiteIdentity struct {
	ClusterID  string `json:"cluster_id"`
	Generation uint64 `json:"generation,omitempty" doc:"Grows whenever a link starts"`

	RestoredFrom string `json:"restored_from,omitempty" doc:"The ID that the cluster had before a restore"`
	LostMillis   int64  `json:"lost_ms,omitempty" doc:"When its latest loss of history ended"`
}

// LinkConnect registers a link with one of its clusters.
type LinkConnect struct {
	LinkRef
	Outbound []string `json:"outbound,omitempty" doc:"The capabilities whose tasks the link takes from this cluster"`
	Inbound  []string `json:"inbound,omitempty" doc:"The capabilities whose tasks it copies to this cluster"`
	Advance  bool     `json:"advance,omitempty" doc:"At the site: raise the generation"`
	Contest  bool     `json:"contest,omitempty" doc:"At the hub: the link has just started, so a running link should raise its generation"`
	Version  string   `json:"version,omitempty" doc:"At the hub: the release of the site's node"`

	FirstClusterID string `json:"first_cluster_id,omitempty" doc:"At the hub: the first_cluster_id that the site has returned"`
}

// LinkConnected is the response to a [LinkConnect].
type LinkConnected struct {
	Identity  SiteIdentity `json:"identity"`
	Contested bool         `json:"contested,omitempty" doc:"Two links have presented this generation, and the older one may still be running"`
	Version   string       `json:"version,omitempty" doc:"The release of the node that responds"`
	Warnings  []string     `json:"warnings,omitempty"`

	Parts bool `json:"parts,omitempty" doc:"Every node accepts gzip, max_kib, upload and download"`
	Carry bool `json:"carry,omitempty" doc:"Every node accepts carry, and close together with carry or in a lease request"`

	Confirm bool `json:"confirm,omitempty" doc:"Every node accepts stopped_ms"`

	MaxPayloadBytes int `json:"max_payload_bytes,omitempty" doc:"The limit of an input, context or result. Present if every node accepts sizes in place of a larger payload"`

	FirstClusterID string `json:"first_cluster_id,omitempty" doc:"At a restored site: the ID that the cluster had before all its restores"`
}

// LinkDigest identifies a set of leases or carriers, whatever their order. The empty set has the digest 0.
type LinkDigest uint64

// Add adds a member to the set.
func (d *LinkDigest) Add(taskID string, epoch uint64) {
	sum := sha256.Sum256(binary.BigEndian.AppendUint64([]byte(taskID), epoch))
	*d += LinkDigest(binary.BigEndian.Uint64(sum[:]))
}

// LinkLeaseRequest requests leases that last until the link reports.
type LinkLeaseRequest struct {
	LinkRef
	Carriers    bool    `json:"carriers,omitempty" doc:"Lease carriers instead of outbound tasks. The fields after wait_seconds are then ignored"`
	Max         int     `json:"max,omitempty" doc:"0 to 1024"`
	WaitSeconds float64 `json:"wait_seconds,omitempty" doc:"At most 60"`

	Digest        LinkDigest `json:"digest,omitempty" doc:"Of the leases that the link knows. The wait ends after a second if the cluster has others"`
	PerCapability bool       `json:"per_capability,omitempty" doc:"Skip the capabilities of which the link holds 1,000 tasks. Needs format 7"`
	Watch         bool       `json:"watch,omitempty" doc:"Repeat that comparison every second"`
	Declarations  string     `json:"declarations,omitempty" doc:"Digest of the inbound declarations that the link knows. The wait ends if they change"`

	MaxKiB int `json:"max_kib,omitempty" doc:"As in an exchange, also for carriers. With it, wait_seconds defaults to 55"`

	// Close is a pointer so that the request stays comparable.
	Close *[]Held `json:"close,omitempty" doc:"Complete these leased carriers first, also with carriers. Needs format 8"`
}

// LinkLeases is the response to a [LinkLeaseRequest].
type LinkLeases struct {
	Tasks        []LinkTask        `json:"tasks,omitempty"`
	Carriers     []LeasedCarrier   `json:"carriers,omitempty"`
	Truncated    bool              `json:"truncated,omitempty" doc:"Not all payloads fit in the response"`
	Differs      bool              `json:"differs,omitempty" doc:"The cluster has other leases than the request's digest"`
	Contested    bool              `json:"contested,omitempty" doc:"Another link has started, so this one must connect again"`
	Declarations *LinkDeclarations `json:"declarations,omitempty" doc:"Present if they differ from the request's"`

	Unclosed *Error `json:"unclosed,omitempty" doc:"Why a carrier in close was not completed. The request has then leased nothing"`
}

// LinkDeclarations are the options that a cluster's handlers have declared for a link's inbound capabilities.
type LinkDeclarations struct {
	Digest string        `json:"digest,omitempty" doc:"Also changes with the cluster's pauses, and after a copy was retried"`
	List   []Declaration `json:"list,omitempty"`
}

// LinkHold is a task that the link holds at its origin.
type LinkHold struct {
	TaskID          string `json:"task_id"`
	Epoch           uint64 `json:"epoch"`
	Unknown         bool   `json:"unknown,omitempty" doc:"The task is unknown until the link reports"`
	CancelRequested bool   `json:"cancel_requested,omitempty"`
}

// LinkTask describes a task at its origin.
type LinkTask struct {
	LinkHold
	State    string `json:"state,omitempty" schema:"TaskState" doc:"Present if the link does not hold the task. Only effect and doubted then follow"`
	Effect   bool   `json:"effect,omitempty"`
	Sent     bool   `json:"sent,omitempty" doc:"The effect may have a copy"`
	Doubted  uint64 `json:"doubted,omitempty" doc:"The epoch of the copy's attempt that was last reported as unknown"`
	Keyed    bool   `json:"keyed,omitempty"`
	About    string `json:"about,omitempty" doc:"For a verify, rollback or undo task: the task that it is about"`
	Key      string `json:"key,omitempty" doc:"The idempotency key of the copy"`
	Priority string `json:"priority,omitempty"`

	Copy *CopySpec `json:"copy,omitempty" doc:"Absent if it does not fit in the response"`

	ReadyMillis int64 `json:"ready_ms,omitempty" doc:"When the task entered its queue. The oldest is copied first"`
}

// CopySpec describes the copy of a task.
type CopySpec struct {
	Task    TaskSpec `json:"task"`
	Classes []string `json:"classes,omitempty" doc:"Further sensitive data classes"`
	Retried bool     `json:"retried,omitempty" doc:"The original was retried manually, so an earlier copy is retried too"`

	Original string `json:"original,omitempty" doc:"The original's ID, if a retry of the copy can still complete it after a failure. Needs format 7"`

	History            string `json:"history,omitempty" doc:"For a task with a key: changes whenever the origin loses history. A site omits it if its identity says as much. Needs format 8"`
	KeyRetentionMillis int64  `json:"key_retention_ms,omitempty" doc:"For an effect with a key: how long the origin keeps such a key at least. Needs format 8"`

	Approved bool `json:"approved,omitempty" doc:"The original was approved or auto-approved"`

	SecondsLeft float64 `json:"seconds_left,omitempty" doc:"Until the deadline, by the origin's clock"`

	Verifies *TaskSpec `json:"verifies,omitempty" doc:"For a verifier after a loss of history: the copy of its effect. The receiver answers for the verifier if its ledger has the answer. Since 0.5.0"`

	Payload *LinkPayloadRef   `json:"payload,omitempty" doc:"Replaces the input and context if they cross in parts"`
	Sizes   *LinkPayloadSizes `json:"sizes,omitempty" doc:"Describes that payload. In a request, it replaces one that exceeds max_payload_bytes"`
}

// Size returns the number of bytes of the user's data.
func (c *CopySpec) Size() int {
	size := len(c.Task.Input) + len(c.Task.Context) + len(c.Task.Description) + len(c.Task.Verify)
	if c.Verifies != nil {
		size += (&CopySpec{Task: *c.Verifies}).Size()
	}
	return size
}

// CarrierInput is the input of a carrier. It names one lease of a task at its origin. If TaskEpoch is 0, the carrier
// follows a retry at the receiver instead, and Key is the ID of the retried copy.
type CarrierInput struct {
	TaskID    string `json:"task_id"`
	TaskEpoch uint64 `json:"task_epoch"`
	Key       string `json:"key" doc:"The idempotency key of the copy"`
	FindOnly  bool   `json:"find_only,omitempty" doc:"The effect was sent under an earlier carrier, so this one creates no copy"`
}

// Carrier is an unfinished carrier.
type Carrier struct {
	CarrierID string `json:"carrier_id"`
	CarrierInput
}

// LeasedCarrier is a carrier that needs a copy, or whose copy has ended.
type LeasedCarrier struct {
	Carrier
	Epoch   uint64       `json:"epoch"`
	Outcome *CopyOutcome `json:"outcome,omitempty"`
}

// The states of a [CopyOutcome] that are no task states.
const (
	CopyLost    = "lost"    // the effect was sent, but the receiver has no record of it
	CopyWaiting = "waiting" // the copy is open, and Error says what it waits for, if anything
)

// CopyOutcome is what has become of a copy.
type CopyOutcome struct {
	State   string          `json:"state" enum:"completed,failed,cancelled,timed_out,unknown,lost,waiting"`
	Result  json.RawMessage `json:"result,omitempty"`
	Error   string          `json:"error,omitempty"`
	Classes []string        `json:"classes,omitempty" doc:"The sensitive data classes of the result or error"`
	Expired bool            `json:"expired,omitempty" doc:"The copy has reached its deadline, and can continue with a later one. Needs format 7"`

	Payload *LinkPayloadRef   `json:"payload,omitempty" doc:"Replaces the result if it crosses in parts"`
	Sizes   *LinkPayloadSizes `json:"sizes,omitempty" doc:"Describes that payload. In a request, it replaces one that exceeds max_payload_bytes"`
}

// Size returns the number of bytes of the user's data.
func (o *CopyOutcome) Size() int { return len(o.Result) + len(o.Error) }

// CopyProgress is the progress of a task whose copy cannot start.
type CopyProgress struct {
	Copy string `json:"copy,omitempty"`
}

// LinkExchange is a batch of a link's requests. It has exactly one list, except that Close may accompany Carry.
type LinkExchange struct {
	LinkRef
	Fetch   []string      `json:"fetch,omitempty" doc:"At the origin: describe these tasks"`
	Mark    []Held        `json:"mark,omitempty" doc:"At the origin: record that these running effects are about to be copied"`
	Report  []CopyReport  `json:"report,omitempty" doc:"At the origin: end tasks as their copies have ended"`
	Declare []Declaration `json:"declare,omitempty" doc:"At the origin: store the receiver's declarations"`

	Open    []NewCarrier `json:"open,omitempty" doc:"At the receiver: submit carriers"`
	Copy    []NewCopy    `json:"copy,omitempty" doc:"At the receiver: create the copies of leased carriers, which then wait for them"`
	Stop    []CopyStop   `json:"stop,omitempty" doc:"At the receiver: end the copies of tasks that have ended"`
	Release []Held       `json:"release,omitempty" doc:"At the receiver: return leased carriers"`
	Close   []Held       `json:"close,omitempty" doc:"At the receiver: complete leased carriers"`
	Pause   []CopyPause  `json:"pause,omitempty" doc:"At the receiver: replace the set of paused copies. Needs format 7"`

	Carry []CarriedTask `json:"carry,omitempty" doc:"At the receiver: open, lease and copy in one request, after close. Needs format 8"`
	Wait  bool          `json:"wait,omitempty" doc:"With carry: wait up to half a second for the outcomes of the copies"`

	Upload   []LinkUpload   `json:"upload,omitempty" doc:"Keep one part of a payload in memory"`
	Download []LinkDownload `json:"download,omitempty" doc:"Return one part of a payload"`
	MaxKiB   int            `json:"max_kib,omitempty" doc:"Limits the payloads in the response, up to 256. A larger payload is replaced by its reference"`
}

// CopyReport reports on the copy of a held task.
type CopyReport struct {
	Held
	CopyOutcome
	Doubted uint64 `json:"doubted,omitempty" doc:"With the state unknown: the epoch of the copy"`
}

// NewCarrier is a request to submit a carrier.
type NewCarrier struct {
	CarrierInput
	Priority string `json:"priority,omitempty"`
}

// NewCopy is a request to create the copy of a leased carrier.
type NewCopy struct {
	Held
	CopySpec
	Sent     bool   `json:"sent,omitempty" doc:"An earlier request may have created the copy"`
	FindOnly bool   `json:"find_only,omitempty" doc:"As in the carrier's input"`
	NotDone  uint64 `json:"not_done,omitempty" doc:"The epoch of an unknown attempt of the copy, which the origin has found to have had no effect"`
}

// CarriedTask is a request to submit the carrier of a held task and to create its copy. The task is no effect, and its
// payload does not cross in parts.
type CarriedTask struct {
	Held
	CopySpec
}

// CarrierInput returns the input of the task's carrier.
func (t *CarriedTask) CarrierInput() CarrierInput {
	return CarrierInput{TaskID: t.TaskID, TaskEpoch: t.Epoch, Key: t.Task.IdempotencyKey}
}

// CopyStop is a request to cancel the copy of a carrier.
type CopyStop struct {
	CarrierID  string `json:"carrier_id"`
	Resolution string `json:"resolution,omitempty" enum:"completed,rolled-back" doc:"Resolves the copy if it is unknown"`
	Doubted    uint64 `json:"doubted,omitempty" doc:"The epoch that the resolution is about"`
}

// CopyPause names all carriers whose originals are paused.
type CopyPause struct {
	CarrierIDs []string `json:"carrier_ids,omitempty"`
}

// LinkResults has one result for each item of a [LinkExchange], in order.
type LinkResults struct {
	Results  []LinkResult `json:"results"`
	Warnings []string     `json:"warnings,omitempty"`

	Carriers []LeasedCarrier `json:"carriers,omitempty" doc:"For carry: the carriers of other tasks that the request has leased"`
	Unclosed *Error          `json:"unclosed,omitempty" doc:"For carry: why a carrier in close was not completed"`
}

// LinkResult is the result of one item.
type LinkResult struct {
	Error     *Error       `json:"error,omitempty"`
	Task      *LinkTask    `json:"task,omitempty" doc:"For fetch"`
	CarrierID string       `json:"carrier_id,omitempty" doc:"For open and carry"`
	Outcome   *CopyOutcome `json:"outcome,omitempty" doc:"For copy and carry, if no copy can run. For carry also if the copy has ended"`

	Epoch    uint64 `json:"epoch,omitempty" doc:"For carry, if the link now has the carrier's lease"`
	Uncopied bool   `json:"uncopied,omitempty" doc:"For carry: the carrier may still need its copy"`

	Received int    `json:"received,omitempty" doc:"For upload: the bytes of the payload that the cluster has"`
	Text     string `json:"text,omitempty" doc:"For download"`
}

// LinkCompare asks for a cluster's part of a link's state.
type LinkCompare struct {
	LinkRef
	Carriers bool       `json:"carriers,omitempty" doc:"Compare the carriers instead of the held tasks"`
	Digest   LinkDigest `json:"digest,omitempty" doc:"Of the leases or carriers that the link knows"`
	Blocked  LinkDigest `json:"blocked,omitempty" doc:"The blocked_digest that the link knows"`

	StoppedMillis *int64 `json:"stopped_ms,omitempty" doc:"The as_of_ms of an earlier comparison, after which the link has stopped the copies of all cancelled tasks; 0 if there is none. If it is omitted, retention takes this comparison as that confirmation. Needs format 9"`
	PausesMillis  int64  `json:"pauses_ms,omitempty" doc:"The pauses_ms of the previous comparison"`
}

// LinkState is the response to a [LinkCompare].
type LinkState struct {
	Same     bool       `json:"same,omitempty" doc:"The digest is right, so running and carriers are omitted"`
	Running  []Held     `json:"running,omitempty"`
	Unknown  []LinkHold `json:"unknown,omitempty"`
	Carriers []Carrier  `json:"carriers,omitempty"`

	Leased  []Held        `json:"leased,omitempty" doc:"The carriers that the link has leased"`
	Stalled []StalledCopy `json:"stalled,omitempty"`

	Format        int           `json:"format,omitempty" doc:"The cluster's ledger format, from format 7"`
	Blocked       []LinkBlocked `json:"blocked,omitempty" doc:"Omitted if the request has their digest"`
	BlockedDigest LinkDigest    `json:"blocked_digest,omitempty"`
	HasPaused     bool          `json:"has_paused,omitempty" doc:"The link has paused copies in this cluster"`

	AsOfMillis   int64 `json:"as_of_ms,omitempty" doc:"The cluster's time before it read the held tasks, from format 9"`
	PausesMillis int64 `json:"pauses_ms,omitempty" doc:"When the pauses last changed, if they cover a held task; from format 9"`
}

// LinkBlocked lists held tasks that are paused, or carriers whose ready copies cannot start.
type LinkBlocked struct {
	Reason string   `json:"reason"`
	IDs    []string `json:"ids"`
}

// StalledCopy is a copy that awaits approval, or whose outcome is unknown.
type StalledCopy struct {
	CarrierID string `json:"carrier_id"`
	Reason    string `json:"reason"`
	Doubted   uint64 `json:"doubted,omitempty" doc:"Its epoch, if its outcome is unknown, its worker can no longer act, and no verifier is at work"`
}

// LinkWatchInterval is how often a waiting [LinkLeaseRequest] looks for changes.
const LinkWatchInterval = time.Second
