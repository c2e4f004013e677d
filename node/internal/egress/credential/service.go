package credential

import (
	"cmp"
	"context"
	"crypto/sha256"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/fleet"
	"github.com/quorate/quorate/node/internal/cluster/keyring"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// Credentials manages the cluster's credentials and budgets.
type Credentials struct {
	*route.Router
	// allowsPrivate reports whether the allowlist permits a host's private addresses.
	allowsPrivate func(host string) bool
	// fleetOfTask returns the fleet of a task.
	fleetOfTask func(ctx context.Context, id string) (string, error)
	// Holds returns the holds of a credential that was last updated at version. EndHolds ends them on all
	// nodes. The node sets both to the proxy's methods.
	Holds    func(name string, version int64) []api.CredentialHold
	EndHolds func(name string)

	fleets *fleet.Service
	ring   *keyring.Ring                      // nil if the cluster has no key
	all    atomic.Pointer[map[string]*Parsed] // by name; copy-on-write

	budgets atomic.Pointer[[]*control.Budget]

	hadBudgets atomic.Bool // since the node started
}

// reencryptInterval is how often the control shard leader looks for secrets encrypted with an old cluster
// key.
const reencryptInterval = 500 * time.Millisecond

// New returns the credential service of r's node and registers its RPC handlers.
func New(r *route.Router, fleets *fleet.Service, ring *keyring.Ring, allowsPrivate func(host string) bool, fleetOfTask func(ctx context.Context, id string) (string, error)) *Credentials {
	n := &Credentials{Router: r, fleets: fleets, ring: ring, allowsPrivate: allowsPrivate, fleetOfTask: fleetOfTask}
	n.all.Store(&map[string]*Parsed{})
	n.budgets.Store(&[]*control.Budget{})
	route.Handle(r, route.MethodCredentials, n.listHere)
	route.Handle(r, route.MethodBudgets, n.budgetsHere)
	route.Handle(r, route.MethodCosts, n.costsHere)
	r.Counters.Registry.MustRegister(budgetMetrics{n})
	r.Control.Watch(control.TableCredentials, n.Changed)
	r.Control.Watch(control.TableBudgets, n.Changed)
	r.Control.Watch(control.TableManagers, n.Changed)
	return n
}

// Run starts the loops that wake deferred tasks, reprice calls, and re-encrypt secrets after a key rotation.
func (n *Credentials) Run() {
	n.Loop(n.wakeTasks)
	if n.ring != nil {
		n.Loop(n.repriceLateCalls)
		n.Loop(func() { n.Every(reencryptInterval, n.reencrypt) })
	}
}

// Changed reloads credentials and budgets from the local control shard replica. The state machine
// calls it after each change.
func (n *Credentials) Changed() {
	var list []*control.Credential
	var budgets []*control.Budget
	managed := map[string]bool{}
	n.Control.View(func(c *control.Control) {
		list, budgets = c.Credentials(), c.Budgets()
		for _, x := range list {
			managed[x.Name] = c.ManagedBy(control.TableCredentials, x.Name) != ""
		}
	})
	n.budgets.Store(&budgets)
	n.hadBudgets.CompareAndSwap(false, len(budgets) > 0)
	old := *n.all.Load()
	next := make(map[string]*Parsed, len(list))
	for _, x := range list {
		if had := old[x.Name]; had != nil && had.Credential == x && had.FleetManaged == managed[x.Name] {
			next[x.Name] = had
		} else {
			next[x.Name] = newOpen(x, managed[x.Name])
		}
	}
	n.all.Store(&next)
}

// purpose returns the additional authenticated data for x's secret.
func purpose(x *control.Credential) string {
	return strings.Join([]string{"credential", x.Name, x.Origin, x.Header}, "\x00")
}

// Remove deletes a credential. New calls can no longer use it.
func (n *Credentials) Remove(ctx context.Context, name string) error {
	by := api.CallerOf(ctx).Name
	if e := spec.CheckBy(by); e != nil {
		return e
	}
	if err := n.Upgraded(ctx, "credentials"); err != nil {
		return err
	}
	var c ledger.Command = &control.CredentialRemove{Name: name, By: by}
	if fleet := api.CallerOf(ctx).Fleet; fleet != "" {
		err := n.CheckControl(ctx, func() error {
			if x, ok := n.Known(name); ok && x.Fleet == fleet {
				return nil
			}
			return problem.NoCredential(name)
		})
		if err != nil {
			return err
		}
		if c, err = n.managed(ctx, fleet, c); err != nil {
			return err
		}
	}
	return n.change(ctx, name, c)
}

func (n *Credentials) change(ctx context.Context, name string, c ledger.Command) error {
	err := n.CommitControl(ctx, c, func(o ledger.Outcome) *api.Error { return problem.RefusedCredential(name, o) })
	if err == nil {
		n.Propagate(ctx)
	}
	return err
}

type none struct{}

// List returns the credentials that the caller may see, sorted by name, without their secrets.
func (n *Credentials) List(ctx context.Context) (api.CredentialList, error) {
	list, err := route.Read(ctx, n.Router, spec.ControlShard, route.MethodCredentials, none{}, n.listHere)
	c := api.CallerOf(ctx)
	list.Credentials = slices.DeleteFunc(list.Credentials, func(x api.Credential) bool { return !visible(&c, x.FleetID) })
	for i := range list.Credentials {
		x := &list.Credentials[i]
		x.Holds = n.Holds(x.Name, x.PutAt.UnixMilli())
	}
	if err == nil {
		err = n.reportUnpriced(ctx, list.Credentials)
	}
	return list, err
}

func (n *Credentials) listHere(ctx context.Context, _ none) (api.CredentialList, error) {
	if err := n.Barrier(ctx, spec.ControlShard); err != nil {
		return api.CredentialList{}, err
	}
	out := api.CredentialList{Credentials: []api.Credential{}}
	for _, x := range *n.all.Load() {
		v := credentialToAPI(x.Credential, x.FleetManaged)
		if _, err := n.secret(x); err != nil {
			v.Problem = err.Error()
		}
		out.Credentials = append(out.Credentials, v)
	}
	slices.SortFunc(out.Credentials, func(a, b api.Credential) int { return strings.Compare(a.Name, b.Name) })
	return out, nil
}

// Get returns one credential, without its secret.
func (n *Credentials) Get(ctx context.Context, name string) (api.Credential, error) {
	list, err := n.List(ctx)
	if err != nil {
		return api.Credential{}, err
	}
	i, ok := slices.BinarySearchFunc(list.Credentials, name, func(x api.Credential, name string) int { return cmp.Compare(x.Name, name) })
	if !ok {
		return api.Credential{}, problem.NoCredential(name)
	}
	return list.Credentials[i], nil
}

func credentialToAPI(x *control.Credential, fleetManaged bool) api.Credential {
	v := api.Credential{Name: x.Name, Origin: x.Origin, Header: x.Header, Allow: x.Allow, FleetID: x.Fleet, Agents: x.Agents, While: api.WhileTask, Prices: x.Prices, CA: x.CA,
		PutBy: x.By, PutAt: time.UnixMilli(x.Millis).UTC(), FleetManaged: fleetManaged, ModelAPI: x.ModelAPI, Models: x.Models, DataClasses: x.DataClasses,
		ResultClass: x.ResultClass, MaskedArguments: x.MaskedArguments}
	if isMCP(x) {
		v.MCP = true
		v.ModelAPI = ""
	}
	if x.Registered {
		v.While = api.WhileRegistered
	}
	if x.NeedsLease {
		v.While = api.WhileLease
	}
	if v.Preset = presetOf(x); hasBuiltInPrices(v.Preset) {
		v.BuiltInPrices = builtInPrices
	}
	if x.PriceTable != "" {
		v.PriceTable = strings.Split(x.PriceTable, "\n")
	}
	return v
}

// reencrypt re-encrypts secrets with the current signing key. It runs only on the control shard
// leader. All members have a key before it becomes the signing key.
func (n *Credentials) reencrypt() {
	if leader, _ := n.Leaders.Of(spec.ControlShard); leader != n.ID.RaftID {
		return
	}
	var list []ledger.Command
	r := n.ring.Now()
	now := r.Authority()
	for _, x := range *n.all.Load() {
		old, ok := r.Find(x.Key)
		if x.Key == now || !ok {
			continue
		}
		secret, err := old.Open(x.Sealed, purpose(x.Credential))
		if err != nil {
			continue // List reports the problem
		}
		list = append(list, &control.SecretReseal{Name: x.Name, Was: sha256.Sum256(x.Sealed), Key: now, Sealed: r.Keys[0].Seal(secret, purpose(x.Credential))})
	}
	if len(list) > 0 {
		n.Do(n.Ctx, spec.ControlShard, list) // failures are retried on the next tick
	}
}

// Check adds the health checks of secrets and budgets.
func (n *Credentials) Check(ctx context.Context, add route.AddCheck) {
	n.checkSecrets(add)
	n.checkHolds(add)
	n.checkBudgets(add)
	n.checkScopes(add)
	n.checkMissedCalls(add)
	n.checkUnnamedCalls(add)
	n.checkUnpriced(ctx, add)
	n.checkMetering(add)
}

// checkSecrets adds a health warning for secrets that this node cannot decrypt.
func (n *Credentials) checkSecrets(add route.AddCheck) {
	var names []string
	for _, x := range *n.all.Load() {
		if _, err := n.secret(x); err != nil {
			names = append(names, x.Name)
		}
	}
	if slices.Sort(names); len(names) > 0 {
		add(route.LayerCommunication, "credentials", route.CheckWarn, "store each again with quorate credential put NAME < FILE or, after a restore, start the nodes with the original cluster key", "the cluster key cannot decrypt these credentials: %s", strings.Join(names, ", "))
	}
}
