package control

import (
	"slices"
	"sort"
	"strings"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// controlRow is a pointer to an object that a controlTable stores.
type controlRow[T any] interface {
	*T
	key() string // the checkpoint key, without the table's prefix
	append(dst []byte) []byte
	read(r *wire.Reader)
}

// controlTable is a sorted list of objects with one checkpoint row each. Stored objects are never
// modified, so readers may keep them: put replaces an object with a changed copy.
type controlTable[T any, P controlRow[T]] struct {
	rows []*T

	c       *Control
	prefix  byte
	limit   int                   // see full
	compare func(a, b string) int // orders keys

	// These are the methods of [tableMethods].
	search                 func(key string) (int, bool)
	get                    func(key string) *T
	value                  func(key string) (T, bool)
	full                   func() bool
	values                 func() []T
	withPrefix             func(prefix string) []*T
	put, putUnwatched, set func(*T)
	remove                 func(key string)
}

// tableMethods holds the methods of a controlTable. The compiler instantiates every method of every generic type
// that is reachable from [Control] again in each package that uses Control. This type is not reachable, and
// controlTable must have no method.
type tableMethods[T any, P controlRow[T]] struct{ *controlTable[T, P] }

// tableCodec is the part of a table that checkpoints and digests use.
type tableCodec struct {
	prefix byte
	// row appends a row's value to dst, or returns nil if there is no such row.
	row func(key string, dst []byte) []byte
	// restore decodes a row and returns the key that its value implies.
	restore func(key string, r *wire.Reader) string
	// digest adds the rows to h. An empty table leaves h unchanged, so that a new kind of table
	// does not change the digest of a cluster that runs an older format.
	digest func(h uint64) uint64
	// table copies the controlTable, or is nil if the state has another form.
	table copier
}

// copier is a table that can copy the rows of another table of its own type, and list its keys.
type copier interface {
	copyFrom(other copier)
	keys() []string
}

func (t tableMethods[T, P]) keys() []string {
	list := make([]string, len(t.rows))
	for i, x := range t.rows {
		list[i] = P(x).key()
	}
	return list
}

func (t tableMethods[T, P]) copyFrom(other copier) {
	t.rows = slices.Clone(other.(tableMethods[T, P]).rows)
}

// unlimited is the limit of a table whose size is bounded by other rules.
const unlimited = 1<<31 - 1

// initTable attaches an empty table to c and returns its codec.
func initTable[T any, P controlRow[T]](t *controlTable[T, P], c *Control, prefix byte, limit int) tableCodec {
	m := tableMethods[T, P]{t}
	*t = controlTable[T, P]{c: c, prefix: prefix, limit: limit, compare: strings.Compare,
		search: m.search, get: m.get, value: m.value, full: m.full, values: m.values, withPrefix: m.withPrefix, put: m.put, putUnwatched: m.putUnwatched,
		set: m.set, remove: m.remove}
	return tableCodec{prefix, m.row, m.restore, m.digest, m}
}

func (t tableMethods[T, P]) search(key string) (int, bool) {
	return slices.BinarySearchFunc(t.rows, key, func(x *T, key string) int { return t.compare(P(x).key(), key) })
}

// get returns the object with the given key, or nil.
func (t tableMethods[T, P]) get(key string) *T {
	if i, ok := t.search(key); ok {
		return t.rows[i]
	}
	return nil
}

// value returns a copy of the object with the given key.
func (t tableMethods[T, P]) value(key string) (x T, ok bool) {
	if p := t.get(key); p != nil {
		return *p, true
	}
	return x, false
}

// values returns copies of all objects.
func (t tableMethods[T, P]) values() []T {
	list := slices.Grow([]T(nil), len(t.rows))
	for _, x := range t.rows {
		list = append(list, *x)
	}
	return list
}

// withPrefix returns the objects whose keys start with prefix. The result aliases the table.
func (t tableMethods[T, P]) withPrefix(prefix string) []*T {
	from, _ := t.search(prefix)
	rest := t.rows[from:]
	return rest[:sort.Search(len(rest), func(i int) bool { return !strings.HasPrefix(P(rest[i]).key(), prefix) })]
}

// full reports whether the table has reached its limit.
func (t tableMethods[T, P]) full() bool { return len(t.rows) >= t.limit }

// put inserts or replaces an object.
func (t tableMethods[T, P]) put(x *T) {
	t.c.revisions[t.prefix]++
	t.putUnwatched(x)
}

// putUnwatched is put without a new [Control.Revision].
func (t tableMethods[T, P]) putUnwatched(x *T) {
	t.set(x)
	t.c.touch(t.prefix, P(x).key())
}

func (t tableMethods[T, P]) set(x *T) {
	if i, ok := t.search(P(x).key()); ok {
		t.rows[i] = x
	} else {
		t.rows = append(t.rows, nil) // slices.Insert would add a kilobyte of code per table
		copy(t.rows[i+1:], t.rows[i:])
		t.rows[i] = x
	}
}

// remove deletes the object with the given key, if there is one.
func (t tableMethods[T, P]) remove(key string) {
	if i, ok := t.search(key); ok {
		t.rows = slices.Delete(t.rows, i, i+1)
		t.c.revisions[t.prefix]++
		t.c.touch(t.prefix, key)
	}
}

// removeRows deletes the objects that match, in order, and reports whether there were any. Unlike a method,
// it is compiled only for the tables that use it.
func removeRows[T any, P controlRow[T]](t *controlTable[T, P], match func(*T) bool) bool {
	before := len(t.rows)
	t.rows = slices.DeleteFunc(t.rows, func(x *T) bool {
		if !match(x) {
			return false
		}
		t.c.revisions[t.prefix]++
		t.c.touch(t.prefix, P(x).key())
		return true
	})
	return len(t.rows) < before
}

// removableRow validates a delete command. It returns the object to delete, or nil and the rejection.
func removableRow[T any, P controlRow[T]](t *controlTable[T, P], key, by, noun string) (*T, shard.Outcome) {
	if len(by) > wire.MaxNameBytes {
		return nil, invalidf("the caller name exceeds %d bytes", wire.MaxNameBytes)
	}
	if x := t.get(key); x != nil {
		return x, shard.Outcome{}
	}
	return nil, shard.Outcome{Code: shard.NotFound, Detail: "there is no such " + noun}
}

func (t tableMethods[T, P]) row(key string, dst []byte) []byte {
	if x := t.get(key); x != nil {
		return P(x).append(dst)
	}
	return nil
}

func (t tableMethods[T, P]) restore(_ string, r *wire.Reader) string {
	x := new(T)
	P(x).read(r)
	t.set(x)
	return P(x).key()
}

func (t tableMethods[T, P]) digest(h uint64) uint64 {
	var buf []byte
	for _, x := range t.rows {
		buf = P(x).append(buf[:0])
		h = wire.HashBytes(h, buf)
	}
	return h
}

// hashedBy returns codec with a custom row hash, for a table whose released digest is not the hash
// of its encoding.
func hashedBy[T any, P controlRow[T]](t *controlTable[T, P], codec tableCodec, hash func(x *T, h uint64) uint64) tableCodec {
	codec.digest = func(h uint64) uint64 {
		for _, x := range t.rows {
			h = hash(x, h)
		}
		return h
	}
	return codec
}

// Table identifies a part of the control state whose changes can be observed.
type Table uint8

// The observable tables.
const (
	TableFormat      Table = 'F' // the ledger format; not a row
	TableTokens      Table = rowToken
	TablePitfalls    Table = rowPitfall
	TableLeaderships Table = rowLeadership
	TableCredentials Table = rowCredential
	TableBudgets     Table = rowBudget
	TableAccounts    Table = rowAccount
	TableOutlets     Table = rowOutlet // excluding delivery progress
	TableManagers    Table = rowManager
	TableDocuments   Table = rowDocument
	TableAutonomies  Table = rowAutonomy
	TableDemands     Table = rowDemands
	TablePacks       Table = rowPack
	TableBindings    Table = rowBinding
	TableResources   Table = rowResource
	TableGrowth      Table = rowGrowth
	TableTallyLog    Table = rowTallyLog // changes with each batch of tallies
)

// Revision returns a counter of the changes to a table. It is not stored: Restore resets it.
func (c *Control) Revision(t Table) uint64 { return c.revisions[t] }

// TokenChanges returns the [Control.Revision] of the tokens.
func (c *Control) TokenChanges() uint64 { return c.Revision(TableTokens) }

// PitfallChanges returns the [Control.Revision] of the pitfalls.
func (c *Control) PitfallChanges() uint64 { return c.Revision(TablePitfalls) }

// LeadersChanges returns the [Control.Revision] of the fleet leaders and candidates.
func (c *Control) LeadersChanges() uint64 { return c.Revision(TableLeaderships) }

// OutletChanges returns the [Control.Revision] of the outlets.
func (c *Control) OutletChanges() uint64 { return c.Revision(TableOutlets) }

// DocumentChanges returns the [Control.Revision] of the documents.
func (c *Control) DocumentChanges() uint64 { return c.Revision(TableDocuments) }

// CredentialChanges returns the combined [Control.Revision] of credentials and budgets.
func (c *Control) CredentialChanges() uint64 {
	return c.Revision(TableCredentials) + c.Revision(TableBudgets)
}

// AutonomyChanges returns the combined [Control.Revision] of autonomy policies and [Demands].
func (c *Control) AutonomyChanges() uint64 {
	return c.Revision(TableAutonomies) + c.Revision(TableDemands)
}

// convertRows returns copies of rows whose public type belongs to another package.
func convertRows[R, T any](rows []*R, convert func(*R) T) []T {
	list := slices.Grow([]T(nil), len(rows))
	for _, row := range rows {
		list = append(list, convert(row))
	}
	return list
}
