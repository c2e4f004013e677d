package task

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// A stub row holds: version u8, the ID before its range, and upper bounds on entry.waitBegan and entry.updated (signed
// numbers). Each stub then has:
//
//   - the position of its shared brief among those of the row, followed by the brief if it is new
//   - the distance of its ID's first half from the previous ID's; then that of the second half if the first is 0, or
//     else the 8 bytes of the second half
//   - its packed times without trailing zeros (a byte string), and its waiting bytes
//   - its session, agent and traits in one number
//
// Raise the version when the layout or the meaning of a field changes. Rows of another version are rebuilt.
const stubRowVersion = 1

// stubEncoder encodes the stubs of one row, in ascending order. Call reset before each row.
type stubEncoder struct {
	data   []byte
	briefs []*Brief
	stubs  int
	last   shard.TaskID
	began  int64
}

func (e *stubEncoder) reset() {
	*e = stubEncoder{data: e.data[:0], briefs: e.briefs[:0], began: noWait}
}

func (e *stubEncoder) full(low *thresholds) bool {
	return len(e.data) >= cmp.Or(low.stubRowBytes, stubRowBytes) && e.stubs >= cmp.Or(low.minRowStubs, minRowStubs)
}

// add appends a stub. began is an upper bound on its entry.waitBegan.
func (e *stubEncoder) add(s *stub, began int64) {
	b := e.data
	if i := slices.Index(e.briefs, s.shared); i >= 0 {
		b = wire.AppendUint(b, uint64(i))
	} else {
		b = s.shared.appendShared(wire.AppendUint(b, uint64(len(e.briefs))))
		e.briefs = append(e.briefs, s.shared)
	}
	millis := binary.BigEndian.Uint64(s.ID[:]) - binary.BigEndian.Uint64(e.last[:])
	b = wire.AppendUint(b, millis)
	if millis == 0 {
		b = wire.AppendUint(b, binary.BigEndian.Uint64(s.ID[8:])-binary.BigEndian.Uint64(e.last[8:]))
	} else {
		b = append(b, s.ID[8:]...)
	}
	b = wire.AppendBytes(b, bytes.TrimRight(s.times[:], "\x00"))
	b = wire.AppendUint(b, uint64(s.waiting))
	e.data = wire.AppendUint(b, uint64(s.session)<<16|uint64(s.agent)<<8|uint64(s.traits&^traitUnshared))
	e.last = s.ID
	e.stubs++
	if s.has(traitTimed) {
		e.began = max(e.began, began)
	}
}

// row returns the encoded row in new memory.
func (e *stubEncoder) row(after shard.TaskID, updated int64) []byte {
	bounds := wire.AppendInt(wire.AppendInt(nil, e.began), updated)
	return slices.Concat([]byte{stubRowVersion}, after[:], bounds, e.data)
}

// stubDecoder holds the last row that it has decoded.
type stubDecoder struct {
	packer *BriefPacker
	names  *wire.Interner

	after          shard.TaskID
	began, updated int64
	stubs          []stub
	briefs         []*Brief
}

func (d *stubDecoder) decode(value []byte) error {
	r := wire.Reader{Data: value, Names: d.names}
	if r.U8() != stubRowVersion {
		r.Fail("unknown version of a stub row")
	}
	r.Fixed(d.after[:])
	d.began, d.updated = r.Int(), r.Int()
	d.stubs, d.briefs = d.stubs[:0], d.briefs[:0]
	var id shard.TaskID
	for r.Err == nil && len(r.Rest()) > 0 {
		shared, allocated := d.readBrief(&r)
		if millis := r.Uint(); millis == 0 {
			binary.BigEndian.PutUint64(id[8:], binary.BigEndian.Uint64(id[8:])+r.Uint())
		} else {
			binary.BigEndian.PutUint64(id[:], binary.BigEndian.Uint64(id[:])+millis)
			r.Fixed(id[8:])
		}
		s := stub{PackedBrief: PackedBrief{ID: id, shared: shared}}
		copy(s.times[:], r.View())
		s.waiting = r.Uint32()
		tags := r.Uint32()
		s.session, s.agent, s.traits = uint16(tags>>16), uint8(tags>>8), traits(tags)
		s.set(traitUnshared, allocated)
		d.stubs = append(d.stubs, s)
	}
	return r.End()
}

// readBrief returns a stub's shared brief, and whether it had to be allocated.
func (d *stubDecoder) readBrief(r *wire.Reader) (shared *Brief, allocated bool) {
	if i := r.Uint(); i < uint64(len(d.briefs)) {
		return d.briefs[i], false
	}
	var b Brief
	b.readShared(r)
	shared, allocated = d.packer.intern(&b)
	d.briefs = append(d.briefs, shared)
	return shared, allocated
}

func (b *Brief) flags() [7]*bool {
	return [...]*bool{&b.Logged, &b.Self, &b.Approved, &b.Suspended, &b.HasSteps, &b.NewRun, &b.InOutage}
}

func (b *Brief) millis() [8]*int64 {
	return [...]*int64{&b.CreatedMillis, &b.ReadyMillis, &b.NotBeforeMillis, &b.DeadlineMillis,
		&b.LeaseMillis, &b.LeasedMillis, &b.AttemptMillis, &b.AffinityWaitMillis}
}

// appendShared appends every field except the ID and the affinity key.
func (b *Brief) appendShared(dst []byte) []byte {
	var flags uint8
	for i, set := range b.flags() {
		if *set {
			flags |= 1 << i
		}
	}
	dst = append(dst, flags, uint8(b.State), uint8(b.Priority), uint8(b.Guarantee), uint8(b.Isolation))
	dst = wire.AppendUint(wire.AppendUint(dst, uint64(b.Attempts)), b.Epoch)
	for _, millis := range b.millis() {
		dst = wire.AppendInt(dst, *millis)
	}
	for _, text := range [...]string{b.Fleet, b.Capability, b.Holder, b.ancestors} {
		dst = wire.AppendString(dst, text)
	}
	return wire.AppendBytes(dst, bytes.TrimRight(b.Parent[:], "\x00"))
}

func (b *Brief) readShared(r *wire.Reader) {
	flags := r.U8()
	for i, set := range b.flags() {
		*set = flags&(1<<i) != 0
	}
	b.State, b.Priority = shard.State(r.U8()), Priority(r.U8())
	b.Guarantee, b.Isolation = shard.Guarantee(r.U8()), Isolation(r.U8())
	b.Attempts, b.Epoch = r.Uint32(), r.Uint()
	for _, millis := range b.millis() {
		*millis = r.Int()
	}
	b.Fleet, b.Capability = r.Str(), r.Str()
	b.Holder, b.ancestors = r.Str(), r.Text()
	copy(b.Parent[:], r.View())
	if int(b.State) >= shard.NumStates {
		r.Fail("unknown task state")
	}
}
