package message

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strconv"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/cluster/fleet"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

const (
	defaultTTL     = time.Hour
	personTTL      = 7 * 24 * time.Hour // long enough to outlast a weekend
	maxTTL         = 30 * 24 * time.Hour
	expiryInterval = time.Second
	version        = "1.0"
	maxReadOnce    = 1024
)

var types = []string{"request", "response", "event", "error", "heartbeat"}

// Messages sends, lists and expires messages.
type Messages struct {
	*route.Router
	fleets *fleet.Service
	task   TaskLookup
}

// TaskLookup returns a task of any fleet.
type TaskLookup func(ctx context.Context, id string, wait time.Duration) (api.Task, error)

// New returns a Messages and registers its RPC handler.
func New(r *route.Router, fleets *fleet.Service, task TaskLookup) *Messages {
	n := &Messages{r, fleets, task}
	route.Handle(r, route.MethodMessages, n.listHere)
	return n
}

// Run starts the loops that expire messages on the shards that this node leads.
func (n *Messages) Run() {
	n.Loop(func() { n.Every(historyInterval, n.sweepHistories) })
	n.Loop(func() {
		n.Every(expiryInterval, func() {
			now := n.LedgerMillis()
			for shard, r := range *n.Replicas.Of.Load() {
				if ends := r.Machine.Inboxes.Ends.Load(); ends != 0 && ends <= now {
					if leader, _ := n.Leaders.Of(shard); leader == n.ID.RaftID {
						n.Propose(shard, []ledger.Command{&task.MessagesDue{}})
					}
				}
			}
		})
	})
}

// shardOf returns the shard that stores a recipient's messages. The mapping must never change.
func (n *Messages) shardOf(who string) uint32 { return n.HomeShard("", "mail\x00"+who) }

// Send queues a message for an agent or a person.
func (n *Messages) Send(ctx context.Context, in api.Envelope) (api.Sent, error) {
	none := api.Sent{}
	if e := n.complete(&in); e != nil {
		return none, e
	}
	c := &task.MessageSend{ID: in.MessageID, To: in.Recipient.Name(), From: in.Sender.Name(), Millis: int64(in.TTLSeconds * 1000)}
	if in.TaskID != "" {
		id, err := n.TaskID(in.TaskID)
		if err != nil {
			return none, err
		}
		c.Task = id
	}
	fleet, err := n.fleetFor(ctx, &in)
	if err != nil {
		return none, err
	}
	if c.Fleet, in.FleetID = fleet, ""; n.FormatOf(spec.ControlShard) < ledger.Format3 {
		c.Fleet, in.FleetID = "", fleet // older formats have room for the fleet only in the envelope
	}
	b, err := json.Marshal(&in)
	if err != nil {
		return none, problem.InvalidMessage.Errorf("message.payload: %v", err)
	}
	if c.Envelope = b; len(b) > task.MaxMessageBytes {
		return none, problem.InvalidMessage.Errorf("the message has %d bytes and the limit is %d; store the content elsewhere and send a reference", len(b), task.MaxMessageBytes)
	}
	if err := n.Upgraded(ctx, "messages"); err != nil {
		return none, err
	}
	if _, err := n.do(ctx, c.To, c); err != nil {
		return none, err
	}
	return api.Sent{MessageID: c.ID, Status: "queued"}, nil
}

func (n *Messages) do(ctx context.Context, who string, c ledger.Command) (ledger.Outcome, error) {
	return n.Commit(ctx, n.shardOf(who), c, problem.RefusedMessage)
}

// complete validates a message and fills in defaults. A retry with the same message ID gets the
// same defaults.
func (n *Messages) complete(in *api.Envelope) *api.Error {
	for _, who := range [...]struct {
		field string
		is    *api.Correspondent
	}{{"sender", &in.Sender}, {"recipient", &in.Recipient}} {
		if (who.is.AgentID == "") == (who.is.Person == "") {
			return problem.InvalidMessage.Errorf("%s: set exactly one of agent_id and person", who.field)
		}
		if e := spec.CheckName(problem.InvalidMessage.Errorf, who.field, who.is.Name()); e != nil {
			return e
		}
	}
	in.Version = cmp.Or(in.Version, version)
	if in.MessageID == "" {
		in.MessageID = strconv.FormatUint(n.Random(), 36) + strconv.FormatUint(n.Random(), 36)
	}
	in.Message.Type = cmp.Or(in.Message.Type, "event")
	in.Message.Intent = cmp.Or(in.Message.Intent, "notify")
	if in.TTLSeconds == 0 {
		if in.TTLSeconds = defaultTTL.Seconds(); in.Recipient.Person != "" {
			in.TTLSeconds = personTTL.Seconds()
		}
	}
	return check(in)
}

func check(in *api.Envelope) *api.Error {
	switch {
	case in.Version != version:
		return problem.InvalidMessage.Errorf("version %.16q: want %s", in.Version, version)
	case !slices.Contains(types, in.Message.Type):
		return problem.InvalidMessage.Errorf("message.type %.64q: want one of %v", in.Message.Type, types)
	case !spec.Between(in.TTLSeconds, time.Second, maxTTL):
		return problem.InvalidMessage.Errorf("ttl_seconds %g must be between 1 and %g", in.TTLSeconds, maxTTL.Seconds())
	}
	if in.Message.Payload != nil {
		if f := text.JSON(in.Message.Payload); f != nil {
			return problem.InvalidMessage.Errorf("message.payload, %v", f)
		}
	}
	for _, f := range [...]struct{ field, name string }{{"message_id", in.MessageID}, {"fleet_id", in.FleetID}, {"correlation_id", in.CorrelationID}, {"message.intent", in.Message.Intent}, {"recipient.channel", in.Recipient.Channel}} {
		if e := spec.CheckName(problem.InvalidMessage.Errorf, f.field, f.name); e != nil {
			return e
		}
	}
	return nil
}
