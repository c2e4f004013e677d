package console

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/admin/members"
	"github.com/quorate/quorate/node/internal/collab/reserve"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/registry/certification"
	"github.com/quorate/quorate/node/internal/work/directory"
	"github.com/quorate/quorate/node/internal/work/handoff"
)

type agentList struct {
	api.AgentPage
	Err   *api.Error
	Can   string
	Next  string
	Queue []api.QueueStatus // capabilities with queued tasks, longest wait first
	Idle  []api.QueueStatus
	Cost  map[string]cost // today's cost by agent; empty without proxied calls
	Total cost
}

func (v *visit) agents() (*page, error) {
	q := v.r.URL.Query()
	l := agentList{Can: q.Get("can")}
	f := api.AgentFilter{FleetID: v.who.Fleet, State: q.Get("state"), Cursor: q.Get("cursor"), Limit: fleetShown}
	if l.Can != "" {
		a, t, err := api.SplitCapability(l.Can)
		if err != nil {
			return nil, problem.BadParameter.Errorf("can=%s is not a valid capability", cut(l.Can, 120)).WithHint("for example can=deploy:web")
		}
		f.Action, f.Target = a, t
	}
	l.AgentPage, l.Err = load(v, directory.ListOp, f)
	if l.NextCursor != "" {
		l.Next = link("agents", "can", l.Can, "state", f.State, "cursor", l.NextCursor)
	}
	l.Cost, l.Total, _ = v.costs(api.CostFilter{FleetID: v.who.Fleet, Days: 1, By: "agent", Top: api.MaxPage}, func(c *api.Cost) string { return c.AgentID }) // on error, omit the costs
	for _, c := range v.frame.Cluster.Queue {
		if c.Queued > 0 {
			l.Queue = append(l.Queue, c)
		} else {
			l.Idle = append(l.Idle, c)
		}
	}
	slices.SortStableFunc(l.Queue, func(a, b api.QueueStatus) int { return cmp.Compare(b.OldestSeconds, a.OldestSeconds) })
	l.Queue, l.Idle = l.Queue[:min(len(l.Queue), queuesShown)], l.Idle[:min(len(l.Idle), queuesShown)]
	return &page{Name: "agents", View: "agents", Title: "Agents", Body: l}, nil
}

// queuesShown limits the capabilities in a list.
const queuesShown = 40

// did is a finished attempt of an agent.
type did struct {
	api.Record
	Ran time.Duration // 0 if the duration is unknown
}

type oneAgent struct {
	api.Agent
	Tasks    []api.Task
	TasksErr *api.Error
	Lives    []life
	Axis     axis
	Hour     []bar // timeline of the last hour
	HourAxis axis
	Did      []did
	DidErr   *api.Error
	DidMore  bool // the search for Did ended early
	Holds    []api.Reservation
	HoldsErr *api.Error
	Proof    api.Certification
	ProofErr *api.Error
	Cost     cost
	Costs    []cost // by task
	CostErr  *api.Error
}

func (v *visit) agent() (*page, error) {
	id := v.r.PathValue("id")
	a, err := directory.GetOp.Call(v.ctx, v.table, id)
	if err != nil {
		return nil, err
	}
	x := oneAgent{Agent: a, HourAxis: axis{v.now.Add(-time.Hour), v.now}}
	p, e := v.loadTasks(api.TaskFilter{AgentID: id, States: []string{"assigned", "running"}})
	x.Tasks, x.TasksErr = p.Tasks, e
	for _, t := range v.frame.Needs.Doubt {
		if t.AgentID == id {
			x.Tasks = append(x.Tasks, t)
		}
	}
	x.Axis = axisFor(v.now, x.Tasks)
	for i := range x.Tasks {
		x.Lives = append(x.Lives, lifeOf(&x.Tasks[i], x.Axis))
	}
	hour := v.readRecords(api.AuditFilter{AgentID: id, From: x.HourAxis.From}, maxRecordsRead)
	x.Did = attemptsOf(id, hour.list)
	x.DidErr = hour.err
	x.DidMore = hour.partial
	for _, d := range slices.Backward(x.Did) {
		if d.Ran == 0 || d.Time.Before(x.HourAxis.From) {
			continue
		}
		from := x.HourAxis.at(d.Time.Add(-d.Ran))
		x.Hour = append(x.Hour, bar{"run", from, max(x.HourAxis.at(d.Time)-from, .2)})
		if d.Verb == "fail" {
			x.Hour = append(x.Hour, bar{"bad", x.HourAxis.at(d.Time), 0})
		}
	}
	for i := range x.Tasks {
		if t := x.Tasks[i].StartedAt; t != nil {
			from := x.HourAxis.at(*t)
			x.Hour = append(x.Hour, bar{"run", from, max(100-from, .2)})
		}
	}
	r, e := load(v, reserve.ListOp, api.ReservationFilter{AgentID: id, FleetID: v.who.Fleet})
	x.Holds, x.HoldsErr = r.Reservations, e
	x.Proof, x.ProofErr = load(v, certification.VerifyOp, id)
	v.costOf(&x)
	return &page{Name: "agent", View: "agents", Title: cut(id, 60), Body: x}, nil
}

// didShown limits the finished attempts on an agent's page.
const didShown = 50

// attemptsOf returns an agent's finished attempts among the records, newest first.
func attemptsOf(id string, found []api.Record) (list []did) {
	for _, r := range found {
		if r.AgentID != id || !slices.Contains([]string{"complete", "fail", "expire", "doubt"}, r.Verb) {
			continue
		}
		d := did{Record: r}
		if strings.HasPrefix(d.Detail, digested) {
			d.Detail = "" // a hash is useless to the reader
		}
		if from := cmp.Or(r.StartedAt, r.AssignedAt); !from.IsZero() {
			d.Ran = r.Time.Sub(from)
		}
		list = append(list, d)
	}
	slices.SortStableFunc(list, func(a, b did) int { return b.Time.Compare(a.Time) })
	return list[:min(len(list), didShown)]
}

type held struct {
	Repository string
	List       []api.Reservation
}

type heldList struct {
	Groups   []held
	Count    int
	Waiting  int
	Path     string
	Err      *api.Error
	More     bool
	Handoffs []api.Handoff
	HandErr  *api.Error
}

func (v *visit) reservations() (*page, error) {
	l := heldList{Path: v.r.URL.Query().Get("path")}
	p, e := load(v, reserve.ListOp, api.ReservationFilter{FleetID: v.who.Fleet, Path: l.Path, Limit: api.DefaultPage})
	l.Err, l.More = e, p.NextCursor != ""
	for _, r := range p.Reservations {
		where := cmp.Or(r.Repository, "names")
		i := slices.IndexFunc(l.Groups, func(g held) bool { return g.Repository == where })
		if i < 0 {
			i = len(l.Groups)
			l.Groups = append(l.Groups, held{Repository: where})
		}
		l.Groups[i].List = append(l.Groups[i].List, r)
		if r.State == api.ReservationHeld {
			l.Count++
		} else {
			l.Waiting++
		}
	}
	h, e := load(v, handoff.ListOp, api.HandoffFilter{FleetID: v.who.Fleet, Limit: api.DefaultPage})
	slices.Reverse(h.Handoffs)
	l.Handoffs, l.HandErr = h.Handoffs, e
	return &page{Name: "reservations", View: "reservations", Title: "Reservations and handoffs", Body: l}, nil
}

type ledgerPage struct {
	Nodes    []api.ClusterNode
	NodesErr *api.Error
	Archived []api.Archived
	Records  uint64
	Replicas int // replicas per shard
	Members  int // nodes with the role "member"
}

// Full reports whether the cluster has no spare node to take over the replicas of a drained node.
func (l ledgerPage) Full() bool { return l.Members <= l.Replicas }

func (v *visit) cluster() (*page, error) {
	l := ledgerPage{}
	n, e := load(v, members.ListOp, ops.None{})
	l.Nodes, l.NodesErr = n.Nodes, e
	for _, s := range v.frame.Cluster.Shards {
		l.Records += s.LedgerSize
		l.Replicas = max(l.Replicas, len(s.Placed))
	}
	for _, x := range v.frame.Cluster.Nodes {
		if x.Role == "member" {
			l.Members++
		}
	}
	return &page{Name: "cluster", View: "cluster", Title: "Cluster and ledger", Body: l}, nil
}
