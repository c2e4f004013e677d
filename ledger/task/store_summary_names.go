package task

import (
	"encoding/binary"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// nameTable maps the names in a segment to their blocks, in about 7 bytes each. It stores only 26-bit fingerprints, so
// a search among three million names reads a needless block one time in twenty.
type nameTable struct {
	slots   []uint32 // linear probing; a fingerprint and a block, or 0
	used    int
	several map[fingerprint]blockMask
	dropped bool // to save memory; every block may then have every name
}

// fingerprint is a hash of a field and its value. It is not 0, and its bits in slotBlock are.
type fingerprint = uint32

const (
	slotBlock     = 1<<6 - 1
	severalBlocks = segmentBlocks // in place of a block: see nameTable.several
	minNameSlots  = 16
)

// nameField seeds the fingerprints of one field.
type nameField uint64

const (
	nameFleet nameField = iota + 1
	nameAction
	nameTarget
	nameAgent
	nameSession
	nameParent
	nameShortID
	nameDependency
	nameCustomer
	nameCustomerWithoutParent // a customer's few runs may have descendants in every block
)

func fingerprintOf(hash uint64) fingerprint { return max(uint32(hash>>32)&^slotBlock, slotBlock+1) }

func (f nameField) ofBytes(name []byte) fingerprint {
	return fingerprintOf(wire.HashBytes(uint64(f), name))
}

func (f nameField) of(name string) fingerprint { return f.ofBytes([]byte(name)) }

// actionFingerprint omits qualifiers, so it is equal for an action and for every name that covers it.
func actionFingerprint(action string) fingerprint {
	plain, _, _ := strings.Cut(action, "@")
	return nameAction.of(plain)
}

// shortIDChars is the least number of characters from the end of an ID that the index can look up. They hold 28 bits.
const shortIDChars = 6

// shortIDFingerprint omits the last four bits, so that the consecutive IDs of a batch share a slot.
func shortIDFingerprint(id shard.TaskID) fingerprint {
	low := binary.BigEndian.Uint32(id[12:]) & (1<<28 - 1)
	return fingerprintOf(wire.Mix(wire.Mix(uint64(nameShortID), uint64(low>>4)), 0))
}

// parseIDSuffix returns an ID whose text ends with suffix.
func parseIDSuffix(suffix string) (shard.TaskID, bool) {
	if len(suffix) < shortIDChars || len(suffix) > wire.TaskIDTextSize {
		return shard.TaskID{}, false
	}
	text := wire.IDText(shard.TaskID{})
	copy(text[len(text)-len(suffix):], suffix)
	return idInKey(text[:])
}

// addIdentity adds the names that never change, except for those in the key of the task's tallies.
func (n *nameTable) addIdentity(block int, e *entry, key *classKey) {
	n.add(shortIDFingerprint(e.id), block)
	if key.anyCapability {
		n.add(actionFingerprint(e.class.action), block)
		n.add(nameTarget.of(e.class.target), block)
	}
	if key.anyFleet {
		n.add(nameFleet.of(e.class.fleet), block)
	}
}

// addRelations adds a task's agent, session, customer, parent and dependencies.
func (n *nameTable) addRelations(block int, e *entry) (hasDependencies bool) {
	if e.agent != "" {
		n.add(nameAgent.of(e.agent), block)
	}
	if e.flags&flagRelated == 0 && e.x == nil {
		return false
	}
	var v specView
	r := wire.NewReader(e.spec)
	v.read(&r)
	if len(v.session) > 0 {
		n.add(nameSession.ofBytes(v.session), block)
	}
	if !v.parent.IsZero() {
		n.add(nameParent.ofBytes(v.parent[:]), block)
	}
	if customer := v.customer(); len(customer) > 0 {
		n.add(nameCustomer.ofBytes(customer), block)
		if v.parent.IsZero() {
			n.add(nameCustomerWithoutParent.ofBytes(customer), block)
		}
	}
	for id := range slices.Chunk(v.after, len(shard.TaskID{})) {
		n.add(nameDependency.ofBytes(id), block)
	}
	return len(v.after) > 0
}

// slot returns the slot that has a fingerprint, or the empty one where it belongs.
func (n *nameTable) slot(f fingerprint) *uint32 {
	i := int(uint64(f) * uint64(len(n.slots)) >> 32)
	for n.slots[i] != 0 && n.slots[i]&^slotBlock != f {
		i++
		if i == len(n.slots) {
			i = 0
		}
	}
	return &n.slots[i]
}

func (n *nameTable) add(f fingerprint, block int) {
	if n.dropped {
		return
	}
	if 4*n.used >= 3*len(n.slots) {
		n.grow()
	}
	slot := n.slot(f)
	switch known := int(*slot & slotBlock); {
	case *slot == 0:
		*slot = f | uint32(block)
		n.used++
	case known == severalBlocks:
		n.several[f] |= 1 << block
	case known != block:
		if n.several == nil {
			n.several = map[fingerprint]blockMask{}
		}
		*slot = f | severalBlocks
		n.several[f] = 1<<known | 1<<block
	}
}

func (n *nameTable) grow() {
	old := n.slots
	n.slots = make([]uint32, max(minNameSlots, len(old)*3/2))
	for _, slot := range old {
		if slot != 0 {
			*n.slot(slot &^ slotBlock) = slot
		}
	}
}

// blocks returns the blocks that may have a name.
func (n *nameTable) blocks(f fingerprint) blockMask {
	if n.dropped {
		return allBlocks
	}
	if n.used == 0 {
		return 0
	}
	switch slot := *n.slot(f); {
	case slot == 0:
		return 0
	case slot&slotBlock == severalBlocks:
		return n.several[f]
	default:
		return 1 << (slot & slotBlock)
	}
}

// severalBytes estimates the memory of an item of nameTable.several.
const severalBytes = 32

func (n *nameTable) bytes() int64 { return int64(4*len(n.slots) + severalBytes*len(n.several)) }
