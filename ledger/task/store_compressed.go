package task

import (
	"slices"

	"github.com/klauspost/compress/s2"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// Compressed is a command whose large input, context or result is compressed. It has the same effect,
// outcome and audit records as the original. The payload store keeps the compressed form, so a payload
// is compressed once, by the node that receives it. Create one with a [Compressor]. Since format 3.
//
// The encoding is one s2 block per slot, each followed by its CRC-32C unless it is empty, then the command.
type Compressed struct {
	Command shard.Command // the original, without the compressed fields
	fields  [taskSlots]compressedField
}

type compressedField struct {
	block []byte // nil: the field is not compressed
	sum   uint32
}

// carriedField is a validated field of the Compressed command that is being applied.
type carriedField struct {
	compressedField
	size     uint32
	expanded []byte // nil for a Submit
}

// Append implements Command.
func (c *Compressed) Append(dst []byte) []byte {
	const headroom = 512 // fits a typical command, so that the blocks are copied once
	dst = slices.Grow(dst, len(c.fields[slotInput].block)+len(c.fields[slotContext].block)+len(c.fields[slotResult].block)+headroom)
	dst = wire.AppendHead(dst, kindCompressed)
	for _, f := range c.fields {
		if dst = wire.AppendBytes(dst, f.block); len(f.block) > 0 {
			dst = wire.AppendUint(dst, uint64(f.sum))
		}
	}
	return c.Command.Append(dst)
}

func (c *Compressed) read(r *wire.Reader) { c.readCommand(r) }

// readCommand is like read, and also returns the encoding of c.Command.
func (c *Compressed) readCommand(r *wire.Reader) []byte {
	for s := range c.fields {
		f := compressedField{block: r.Bytes()}
		if f.block != nil {
			f.sum = r.Uint32()
		}
		c.fields[s] = f
	}
	inner := wire.Reader{Data: r.Rest(), Alias: r.Alias, Names: r.Names}
	original := newCommand(wire.ReadHead(&inner))
	c.Command = original
	if fieldsOf(c.Command) == [taskSlots]*[]byte{} {
		r.Fail("the command has no payload to compress")
		return nil
	}
	if original.read(&inner); inner.End() != nil {
		r.Fail(inner.Err.Error())
	}
	r.At = len(r.Data)
	return inner.Data
}

// Unwrap returns the command inside c if c is [Compressed], [shard.Attributed], [IfFinished] or [WithOutputPatch], and
// otherwise c.
func Unwrap(c shard.Command) shard.Command {
	if x, ok := c.(*WithOutputPatch); ok {
		c = x.Command
	}
	if x, ok := c.(*Compressed); ok {
		return x.Command
	}
	if x, ok := c.(*shard.Attributed); ok {
		c = x.Command
	}
	if x, ok := c.(*IfFinished); ok {
		return x.Command
	}
	return c
}

// fieldsOf returns the fields of c that can be compressed, by slot.
func fieldsOf(c shard.Command) (f [taskSlots]*[]byte) {
	switch c := c.(type) {
	case *Submit:
		f[slotInput], f[slotContext] = &c.Spec.Input, &c.Spec.Context
	case *Declare:
		f[slotInput], f[slotContext] = &c.Spec.Input, &c.Spec.Context
	case *Complete:
		f[slotResult] = &c.Result
	case *Judged:
		f[slotResult] = &c.Result
	case *Fail:
		f[slotResult] = &c.Result
	case *EndAttempt:
		f[slotResult] = &c.Result
	}
	return f
}

// shallowCopy copies a command for which fieldsOf returns fields.
func shallowCopy(c shard.Command) shard.Command {
	switch c := c.(type) {
	case *Submit:
		return new(*c)
	case *Declare:
		return new(*c)
	case *Complete:
		return new(*c)
	case *Judged:
		return new(*c)
	case *Fail:
		return new(*c)
	}
	return new(*c.(*EndAttempt))
}

// decompress applies a Compressed command. A block that is corrupt or too large is rejected before
// anything changes.
func (t *Tasks) decompress(r *wire.Reader) shard.Outcome {
	var c Compressed
	own := *r // copy, so that r does not escape to the heap
	inner := c.readCommand(&own)
	t.mustReadAll(&own)
	// Only a Submit is applied without reading its payloads. Decoding them would cost every replica
	// as much as the rest of the command, so the checksum has to do.
	_, opaque := c.Command.(*Submit)
	var carried [taskSlots]carriedField
	room := shard.MaxCommandBytes
	for s, field := range fieldsOf(c.Command) {
		f := c.fields[s]
		if f.block == nil {
			continue
		}
		size, err := s2.DecodedLen(f.block)
		switch {
		case field == nil || len(*field) > 0:
			return shard.Outcome{Code: shard.Invalid, Detail: "a compressed payload does not belong to the command"}
		case err != nil || checksum(f.block) != f.sum:
			return shard.Outcome{Code: shard.Invalid, Detail: "a compressed payload is corrupt"}
		case size < StoredPayloadBytes || size > room:
			return shard.Outcome{Code: shard.Invalid, Detail: "a compressed payload is too large or too small"}
		}
		if room -= size; !opaque {
			if *field, err = s2.Decode(nil, f.block); err != nil {
				return shard.Outcome{Code: shard.Invalid, Detail: "a compressed payload is corrupt"}
			}
		}
		if !t.pack.lent {
			f.block = wire.Clone(f.block)
		}
		carried[s] = carriedField{f, uint32(size), nilIfEmpty(*field)}
	}
	if !opaque {
		inner = c.Command.Append(make([]byte, 0, len(inner)+shard.MaxCommandBytes-room+16))
	}
	t.carried, t.carries = carried, opaque
	o := t.decide(&wire.Reader{Data: inner, Alias: true, Names: &t.names.Interner})
	t.carried, t.carries = [taskSlots]carriedField{}, false
	return o
}

// CompressedPayloadBytes is the size from which a [Compressor] considers a payload. Below it,
// compression costs more CPU than it saves.
const CompressedPayloadBytes = 8 << 10

const (
	sampleBytes = 2 << 10 // size of each sample
	sampleCount = 3

	// maxUncompressedBytes limits the rest of a command that is compressed. A larger command is left
	// alone, so that compression does not decide whether it exceeds a node's size limit.
	maxUncompressedBytes = 1 << 20
)

// Compressible reports whether c has a payload that is large enough for a [Compressor].
func Compressible(c shard.Command) bool {
	if x, ok := c.(*WithOutputPatch); ok {
		c = x.Command
	}
	for _, field := range fieldsOf(c) {
		if field != nil && len(*field) >= CompressedPayloadBytes {
			return true
		}
	}
	return false
}

// Compressor compresses commands. The zero value is ready to use. It is not safe for concurrent use.
type Compressor struct{ buf []byte }

// Compress returns c as a [Compressed] command if that saves enough space, and otherwise c. It does not
// modify c. The result must not be proposed until the shard has format 3.
func (z *Compressor) Compress(c shard.Command) shard.Command {
	if x, ok := c.(*WithOutputPatch); ok {
		return &WithOutputPatch{Patch: x.Patch, Command: z.Compress(x.Command)}
	}
	var fields [taskSlots]compressedField
	some := false
	for s, field := range fieldsOf(c) {
		if field == nil {
			continue
		}
		if block := z.block(*field); block != nil {
			fields[s], some = compressedField{block, checksum(block)}, true
		}
	}
	if !some {
		return c
	}
	out := &Compressed{Command: shallowCopy(c), fields: fields}
	for s, field := range fieldsOf(out.Command) {
		if fields[s].block != nil {
			*field = nil
		}
	}
	if z.buf = out.Command.Append(z.buf[:0]); len(z.buf) > maxUncompressedBytes {
		return c
	}
	return out
}

// block returns b as an s2 block, or nil if that does not save an eighth of its size.
func (z *Compressor) block(b []byte) []byte {
	if len(b) < CompressedPayloadBytes || len(b) > shard.MaxCommandBytes/2 || !z.promising(b) {
		return nil
	}
	if block := z.encode(b); len(block) <= len(b)-len(b)/8 {
		return wire.Clone(block)
	}
	return nil
}

// promising reports whether any of a few evenly spaced samples of b compresses. Samples are too
// short to reach the ratio of the whole, so a sixteenth is enough.
func (z *Compressor) promising(b []byte) bool {
	for i := range sampleCount {
		at := (len(b) - sampleBytes) * (2*i + 1) / (2 * sampleCount)
		if len(z.encode(b[at:at+sampleBytes])) <= sampleBytes-sampleBytes/16 {
			return true
		}
	}
	return false
}

// encode returns a block that is valid until the next call. The block is in Snappy's subset of the s2 format,
// because package s2 deprecates its other encoders. s2.Decode reads both, so every release can apply it.
func (z *Compressor) encode(b []byte) []byte {
	z.buf = slices.Grow(z.buf[:0], s2.MaxEncodedLen(len(b)))
	return s2.EncodeSnappy(z.buf[:cap(z.buf)], b)
}
