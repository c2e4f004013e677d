package control

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/internal/rawjson"
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// Several parties configure one cluster: the platform, each fleet's admins, and applications. Every stored object has one
// [Ownership], which decides who may change it, what a prune deletes, and what a person or a fleet leaves behind.
//
//   - Since format 4, an [shard.Attributed] command checks and stores it in the same log entry as the change.
//   - An object that no such command has written has the ownership that its own fields imply; see impliedOwnership.
//   - An ownership row never outlives its object.

const rowOwnership = 'P'

// Object identifies a stored setting or token.
type Object struct {
	table byte
	key   string
}

// Object returns the identity of the resource.
func (id ResourceID) Object() Object { return Object{rowResource, id.key()} }

// ObjectIn returns the identity of the row with the given name or token hash.
func ObjectIn(t Table, key string) Object { return Object{byte(t), key} }

// Default returns, for a setting of one fleet, that of [EveryFleet].
func (o Object) Default() Object { return Object{o.table, EveryFleet} }

// ObjectOf returns the object that a command stores or deletes, or the zero Object. For an override, it is the budget.
func ObjectOf(c shard.Command) Object {
	var o Object
	switch c := c.(type) {
	case *FleetManaged:
		return ObjectOf(c.Unwrap())
	case *ResourcePut:
		o = c.Object()
	case *ResourceDelete:
		o = c.Object()
	case *TokenPut:
		o = Object{rowToken, string(c.Hash[:])}
	case *TokenRemove:
		o = Object{rowToken, string(c.Hash[:])}
	case *CredentialUpdate:
		o = Object{rowCredential, c.Name}
	case *CredentialRemove:
		o = Object{rowCredential, c.Name}
	case *BudgetPut:
		o = Object{rowBudget, c.Name}
	case *BudgetPutExtended:
		o = Object{rowBudget, c.Name}
	case *BudgetRemove:
		o = Object{rowBudget, c.Name}
	case *BudgetOverride:
		o = Object{rowBudget, c.Budget}
	case *OutletPut:
		o = Object{rowOutlet, c.Name}
	case *OutletRemove:
		o = Object{rowOutlet, c.Name}
	case *DocumentPut:
		o = Object{rowDocument, c.Name}
	case *DocumentSwap:
		o = Object{rowDocument, c.Name}
	case *DocumentRemove:
		o = Object{rowDocument, c.Name}
	default:
		o = policyOf(c)
	}
	if o.Kind() == "" {
		return Object{}
	}
	return o
}

func policyOf(c shard.Command) Object {
	switch c := c.(type) {
	case *FleetRetention:
		return Object{rowRetention, c.Fleet}
	case *FleetRecords:
		return Object{rowRecords, c.Fleet}
	case *FleetReservations:
		return Object{rowStrictness, c.Fleet}
	case *FleetAutonomy:
		return Object{rowAutonomy, c.Fleet}
	case *FleetAutonomyEvidence:
		return Object{rowAutonomy, c.Fleet}
	case *FleetDemands:
		return Object{rowDemands, c.Fleet}
	case *FleetEvalDemands:
		return Object{rowDemands, c.Fleet}
	case *FleetBind:
		return Object{rowBinding, c.Fleet}
	case *FleetBindOwn:
		return Object{rowBinding, c.Fleet}
	case *PackPut:
		return Object{rowPack, c.Name}
	case *PackRemove:
		return Object{rowPack, c.Name}
	case *AgentPermit:
		return Object{rowPermit, c.Agent}
	}
	return Object{}
}

// Ownership says who wrote an object, and who may change it.
type Ownership struct {
	Writer shard.Principal
	Level  shard.Level // the lowest that may change it; below the writer's if the object was left to its fleet
}

// Permits reports whether a caller may change or delete the object. Without authentication, everyone may.
func (o *Ownership) Permits(by *shard.Principal) bool {
	return by.Level == shard.LevelUnknown || by.Level >= o.Level
}

// Prunes reports whether a caller's configuration files are meant to contain the object, so that omitting it deletes it.
func (o *Ownership) Prunes(by *shard.Principal) bool {
	return o.Permits(by) && (o.Writer.Level == shard.LevelUnknown || o.Writer.Level >= cmp.Or(by.Level, shard.LevelPlatform))
}

type ownershipRow struct {
	object string
	Ownership
}

func (o Object) rowKey() string { return string([]byte{o.table}) + o.key }

func (x *ownershipRow) key() string { return x.object }

func (x *ownershipRow) append(dst []byte) []byte {
	return append(x.Writer.AppendFields(wire.AppendString(dst, x.object)), uint8(x.Level))
}

func (x *ownershipRow) read(r *wire.Reader) {
	x.object, x.Writer, x.Level = r.Str(), shard.ReadPrincipal(r), shard.Level(r.U8())
}

// OwnershipOf returns the ownership of an object, which is zero if there is no such object.
func (c *Control) OwnershipOf(o Object) Ownership {
	if x := c.ownerships.get(o.rowKey()); x != nil {
		return x.Ownership
	}
	if !c.exists(o) {
		return Ownership{}
	}
	return c.impliedOwnership(o)
}

func (c *Control) exists(o Object) bool { return o.table != 0 && c.row(rowName{o.table, o.key}) != nil }

// ImposedResource is the kind of the resources with which format 3 marks the fleet settings of the platform.
const ImposedResource = "imposed_setting"

// ImposedMark returns the resource with which format 3 protects a fleet setting, if it can.
func (o Object) ImposedMark() (id ResourceID, ok bool) {
	name, ok := map[byte]string{rowAutonomy: "autonomy", rowDemands: "certification", rowRecords: "record retention"}[o.table]
	return ResourceID{ImposedResource, o.key, name}, ok
}

// impliedOwnership derives the ownership of an existing object from the fields that formats 1 to 3 have stored.
func (c *Control) impliedOwnership(o Object) Ownership {
	x := Ownership{Writer: shard.Principal{Name: c.describe(o).by}}
	mark, _ := o.ImposedMark()
	switch delegated, delegable := c.leftToFleet(o); {
	case delegated:
		x.Level, x.Writer.Level = shard.LevelFleet, shard.LevelFleet
	case delegable, c.Resource(mark) != nil, o.table == rowBinding && len(c.ImposedPacks(o.key)) > 0:
		x.Level = shard.LevelPlatform
	case o.table == rowBinding:
		x.Writer.Level = shard.LevelFleet
	case o.table == rowToken:
		x.Writer = c.impliedCreator(c.tokens.get(o.key))
	case o.Kind() == "limit":
		switch string(rawjson.MemberOf(c.resources.get(o.key).JSON, `"written_as"`)) {
		case `"admin"`:
			x.Level = shard.LevelFleet
		case `"submitter"`:
			x.Level, x.Writer.Level = shard.LevelApplication, shard.LevelApplication
		}
	case o.Kind() == ScheduleResource:
		author := rawjson.MemberOf(c.resources.get(o.key).JSON, `"author"`)
		x.Writer.Name, _ = rawjson.DecodeString(rawjson.MemberOf(author, `"name"`))
		x.Writer.Fleet, _ = rawjson.DecodeString(rawjson.MemberOf(author, `"fleet"`))
		switch {
		case !isTrue(author, "admin"):
			x.Level = shard.LevelApplication
		case x.Writer.Fleet != "":
			x.Level = shard.LevelFleet
		default:
			x.Level = shard.LevelPlatform
		}
		x.Writer.Level = x.Level
	}
	return x
}

// impliedCreator returns the creator of a token, who was its fleet's admin if an older admin token of the fleet has that name.
func (c *Control) impliedCreator(t *Token) shard.Principal {
	for _, by := range c.tokens.rows {
		if t.Fleet != "" && by.Name == t.By && by.Fleet == t.Fleet && by.Millis < t.Millis && slices.Contains(by.Roles, "admin") {
			return shard.Principal{Name: by.Name, Token: fmt.Sprintf("%x", by.Hash[:8]), Fleet: by.Fleet, Level: shard.LevelFleet}
		}
	}
	return shard.Principal{Name: t.By}
}

// leftToFleet returns an existing object's option fleet_managed, and whether its kind has that option.
func (c *Control) leftToFleet(o Object) (delegated, delegable bool) {
	switch o.Kind() {
	case "credential", "budget":
		return c.ManagedBy(Table(o.table), o.key) != "", true
	case "gate":
		return isTrue(c.documents.get(o.key).Text, "fleet_managed"), true
	case "remote_agent":
		return isTrue(c.outlets.get(o.key).About, "fleet_managed"), true
	case "webhook":
		x := c.outlets.get(o.key)
		return x.Fleet != "" && !isTrue(x.About, "listed"), true
	}
	return false, false
}

func isTrue(object []byte, member string) bool {
	return string(rawjson.MemberOf(object, `"`+member+`"`)) == "true"
}

// MayChange reports whether a caller may change or delete an object. Access to its fleet is the caller's to check. A
// binding is shared: [FleetBindOwn] protects each pack that the platform has bound.
func (c *Control) MayChange(o Object, by *shard.Principal) bool {
	owner := c.OwnershipOf(o)
	return owner.Permits(by) || o.table == rowBinding
}

// WriterLeft reports whether a token wrote an object, and no token of that name remains.
func (c *Control) WriterLeft(o Object) bool {
	w := c.OwnershipOf(o).Writer
	return w.Token != "" && !slices.ContainsFunc(c.tokens.rows, func(t *Token) bool { return t.Name == w.Name && t.Fleet == w.Fleet })
}

// applyOwned applies a command of format 4, and maintains the ownership of the objects that it changes.
func (c *Control) applyOwned(x *shard.Attributed) shard.Outcome {
	o := ObjectOf(x.Command)
	defer c.dropOwnerships()
	if o == (Object{}) {
		return c.apply(x.Command)
	}
	if !c.MayChange(o, &x.By) {
		return shard.Outcome{Code: shard.NotOwner}
	}
	old := c.OwnershipOf(o)
	c.journal.Caller, c.change = x.By, objectChange{o, c.describe(o)}
	defer func() { c.journal.Caller, c.change = shard.Principal{}, objectChange{} }()
	if isOverride(x.Command) { // the budget and its owner stay as they are
		c.change = objectChange{}
		return c.apply(x.Command)
	}
	out := c.apply(x.Command)
	if out.Code != shard.OK || x.KeepOwner || !c.exists(o) || !old.Permits(&x.By) {
		return out
	}
	next := Ownership{x.By, x.By.Level}
	switch delegated, delegable := c.leftToFleet(o); {
	case o.table == rowToken: // a fleet's admins revoke its tokens, and a joining node its own
		next.Level = shard.LevelUnknown
	case delegated:
		next.Level = min(next.Level, shard.LevelFleet)
	case delegable:
		next.Level = shard.LevelPlatform
	case x.By.Level == shard.LevelUnknown:
		next.Level = max(old.Level, c.impliedOwnership(o).Level)
	}
	if !out.Replayed || next.Level > old.Level || x.By.Level > old.Writer.Level || x.By.Level != shard.LevelUnknown && c.WriterLeft(o) {
		next.Writer.Name = cmp.Or(next.Writer.Name, c.describe(o).by)
		c.ownerships.put(&ownershipRow{o.rowKey(), next})
		if out.Replayed { // the command itself has written no record
			d := c.describe(o)
			c.record(shard.Record{Verb: shard.VerbOwnerChange, Actor: next.Writer.Name, Fleet: d.fleet,
				Detail: fmt.Sprintf("from %s (%s) to %s (%s)", cmp.Or(old.Writer.Name, "nobody"), old.Level, next.Writer.Name, next.Level)})
		}
	}
	return out
}

func isOverride(c shard.Command) bool {
	if m, ok := c.(*FleetManaged); ok {
		c = m.Unwrap()
	}
	_, ok := c.(*BudgetOverride)
	return ok
}

// dropOwnerships deletes the ownership of the objects that the current command has deleted.
func (c *Control) dropOwnerships() {
	for _, row := range c.changed {
		if o := (Object{row.prefix, row.name}); o.Kind() != "" && !c.exists(o) {
			c.ownerships.remove(o.rowKey())
			if mark, ok := o.ImposedMark(); ok {
				c.resources.remove(mark.key())
			}
		}
	}
}

// Kind returns the object's kind, as configuration files name it. It is empty for the cluster's own bookkeeping.
func (o Object) Kind() string {
	switch o.table {
	case rowResource:
		if kind, _, _ := strings.Cut(o.key, "\x00"); kind != ImposedResource && kind != BackupResource && kind != "version-key" {
			return kind
		}
	case rowOutlet, rowDocument:
		class, _, _ := strings.Cut(o.key, "/")
		return classKinds[class]
	case rowBinding:
		if strings.HasPrefix(o.key, ownPrefix) {
			return ""
		}
	}
	return tableKinds[o.table]
}

var (
	classKinds = map[string]string{ClassGate: "gate", ClassBlueprint: "blueprint", "webhook": "webhook", "host": "webhook_host", "agent": "remote_agent"}
	tableKinds = map[byte]string{rowToken: "token", rowCredential: "credential", rowBudget: "budget", rowRetention: "retention", rowRecords: "record_retention",
		rowStrictness: "reservation_rule", rowAutonomy: "autonomy", rowDemands: "certification", rowBinding: "binding", rowPack: "pack", rowPermit: "permit"}
)
