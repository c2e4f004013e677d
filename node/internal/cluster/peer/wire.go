package peer

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
	"sync"

	"github.com/klauspost/compress/s2"
)

// Frame layout, with little-endian integers:
//
//	u32  length of the data after the checksum
//	u32  CRC-32C of that data
//	u8   type
//	u8   flags (bit 0: the body is one s2 block)
//	     prefix, whose length depends on the type (prefixBytes)
//	     body
//
// This layout is fixed. The protocol version in the hello covers types, prefixes
// and bodies.
const (
	frameHeaderBytes = 10
	maxPrefixBytes   = 13
	flagS2           = 1
)

const (
	typeHello    = 1
	typeWelcome  = 2
	typeRefuse   = 3
	typeRaft     = 4  // prefix: shard u32
	typeNotify   = 5  // prefix: kind u8
	typeRequest  = 6  // prefix: id u64, timeout in ms u32 (0 = none), method u8
	typeResponse = 7  // prefix: id u64, status u8
	typeCancel   = 8  // prefix: id u64
	typePing     = 9  // prefix: opaque u64
	typePong     = 10 // prefix: copied from the ping
	typeChunk    = 11
	typeEnd      = 12 // prefix: total bytes u64, CRC-32C of the stream u32
	typeVerdict  = 13 // prefix: status u8
	typeForm     = 14
	typeAnswer   = 15
	typePart     = 16 // prefix: flag u8; this and later types need an offer
	typeMark     = 17 // prefix: offset u64, flag u8
	typeMarkAck  = 18 // prefix: the mark's offset u64
	typeLast     = typeMarkAck
)

// Flags in a prefix.
const (
	lastPart      = 1 // the part completes a frame
	markSaturated = 1 // the sender has a lasting backlog
)

var prefixBytes = [typeLast + 1]int{typeRaft: 4, typeNotify: 1, typeRequest: 13, typeResponse: 9,
	typeCancel: 8, typePing: 8, typePong: 8, typeEnd: 12, typeVerdict: 1, typePart: 1, typeMark: 9, typeMarkAck: 8}

// Status codes of a request or snapshot.
const (
	statusOK         = 0
	statusError      = 1 // body: u8 length of the code, code, text
	statusOverloaded = 2
	statusLost       = 3 // the handler's context was done; outcome unknown
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Protocol violations. Each closes the connection.
var (
	errFrameLarge      = errors.New("frame exceeds the size limit")
	errFrameShort      = errors.New("frame is too short for its type")
	errFrameType       = errors.New("unknown frame type or flag")
	errFrameCRC        = errors.New("frame checksum does not match")
	errFrameS2         = errors.New("cannot decompress frame body")
	errFrameUnexpected = errors.New("unexpected frame type")
)

// frame is a decoded frame. Fields a type does not have are zero.
type frame struct {
	typ    uint8
	kind   uint8  // notify kind, method, status or flag
	shard  uint32 // typeRaft
	millis uint32 // typeRequest
	crc    uint32 // typeEnd
	id     uint64 // call ID, ping token, offset or length of a stream
	body   []byte
}

// prefix writes the fixed fields of f into p.
func (f *frame) prefix(p *[maxPrefixBytes]byte) []byte {
	switch f.typ {
	case typeRaft:
		binary.LittleEndian.PutUint32(p[:], f.shard)
	case typeNotify, typeVerdict, typePart:
		p[0] = f.kind
	case typeRequest:
		binary.LittleEndian.PutUint64(p[:], f.id)
		binary.LittleEndian.PutUint32(p[8:], f.millis)
		p[12] = f.kind
	case typeResponse, typeMark:
		binary.LittleEndian.PutUint64(p[:], f.id)
		p[8] = f.kind
	case typeCancel, typePing, typePong, typeMarkAck:
		binary.LittleEndian.PutUint64(p[:], f.id)
	case typeEnd:
		binary.LittleEndian.PutUint64(p[:], f.id)
		binary.LittleEndian.PutUint32(p[8:], f.crc)
	}
	return p[:prefixBytes[f.typ]]
}

// parse is the inverse of prefix.
func (f *frame) parse(p []byte) {
	switch f.typ {
	case typeRaft:
		f.shard = binary.LittleEndian.Uint32(p)
	case typeNotify, typeVerdict, typePart:
		f.kind = p[0]
	case typeRequest:
		f.id, f.millis, f.kind = binary.LittleEndian.Uint64(p), binary.LittleEndian.Uint32(p[8:]), p[12]
	case typeResponse, typeMark:
		f.id, f.kind = binary.LittleEndian.Uint64(p), p[8]
	case typeCancel, typePing, typePong, typeMarkAck:
		f.id = binary.LittleEndian.Uint64(p)
	case typeEnd:
		f.id, f.crc = binary.LittleEndian.Uint64(p), binary.LittleEndian.Uint32(p[8:])
	}
}

// head holds the encoded header and prefix of a frame.
type head struct {
	b [frameHeaderBytes + maxPrefixBytes]byte
	n int
}

// encodeHeader fills h with the header and prefix for body, which may be compressed.
func (f *frame) encodeHeader(h *head, flags uint8, body []byte) {
	var p [maxPrefixBytes]byte
	prefix := f.prefix(&p)
	h.n = frameHeaderBytes + copy(h.b[frameHeaderBytes:], prefix)
	h.b[8], h.b[9] = f.typ, flags
	crc := ^uint32(0)
	for _, b := range h.b[8:h.n] { // crc32.Update would move h to the heap
		crc = castagnoli[byte(crc)^b] ^ crc>>8
	}
	binary.LittleEndian.PutUint32(h.b[0:], uint32(2+len(prefix)+len(body)))
	binary.LittleEndian.PutUint32(h.b[4:], crc32.Update(^crc, castagnoli, body))
}

// appendFrame encodes f without compression, for handshakes, streams and tests. The hot path is
// outbox.put.
func appendFrame(dst []byte, f *frame) []byte {
	var h head
	f.encodeHeader(&h, 0, f.body)
	return append(append(dst, h.b[:h.n]...), f.body...)
}

var scratch = sync.Pool{New: func() any { return new([]byte) }}

// compress encodes body as an s2 block in buf. It returns the block if that saves at least an eighth of the
// size, and the unchanged body otherwise. The block is in Snappy's subset of the format, which every release decodes.
func compress(buf *[]byte, body []byte) (out []byte, flags uint8) {
	if n := s2.MaxEncodedLen(len(body)); n < 0 {
		return body, 0
	} else if cap(*buf) < n {
		*buf = make([]byte, n)
	}
	enc := s2.EncodeSnappy((*buf)[:cap(*buf)], body)
	if len(enc) > len(body)-len(body)/8 {
		return body, 0
	}
	return enc, flagS2
}

// frameReader reads and validates untrusted frames.
type frameReader struct {
	r       *bufio.Reader
	max     int     // maximum uncompressed body size
	packed  []byte  // reused buffer for compressed bodies
	arena   []byte  // unused space for small payloads
	request *[]byte // if set, the buffer for requests up to maxReusedBytes
}

const (
	smallPayloadBytes = 256
	arenaBytes        = 4 << 10
	maxReusedBytes    = 128 << 10
)

// readBufferBytes is the socket read size. It holds a batch of at least 64 small frames.
const readBufferBytes = 64 << 10

func newFrameReader(r io.Reader, max int) *frameReader {
	return &frameReader{r: bufio.NewReaderSize(r, readBufferBytes), max: max}
}

// next reads one frame into f. The caller owns the body, unless it is in fr.request. io.EOF means that the stream ended at a
// frame boundary.
func (fr *frameReader) next(f *frame) error {
	hdr, err := fr.r.Peek(frameHeaderBytes)
	if err != nil {
		if err == io.EOF && len(hdr) > 0 {
			return io.ErrUnexpectedEOF
		}
		return err
	}
	size := int64(binary.LittleEndian.Uint32(hdr)) - 2
	want := binary.LittleEndian.Uint32(hdr[4:])
	typ, flags := hdr[8], hdr[9]
	crc := crc32.Update(0, castagnoli, hdr[8:])
	if typ == 0 || typ > typeLast || flags&^flagS2 != 0 {
		return fmt.Errorf("%w: type %d, flags %#x", errFrameType, typ, flags)
	}
	if size < int64(prefixBytes[typ]) {
		return fmt.Errorf("%w: type %d, %d bytes", errFrameShort, typ, size)
	}
	if size > int64(fr.max)+int64(prefixBytes[typ]) {
		return fmt.Errorf("%w: type %d, %d bytes, limit %d", errFrameLarge, typ, size, fr.max)
	}
	_, _ = fr.r.Discard(frameHeaderBytes) // cannot fail after Peek
	payload, err := fr.payload(int(size), typ, flags)
	if err != nil {
		return err
	}
	if crc32.Update(crc, castagnoli, payload) != want {
		return fmt.Errorf("%w: type %d", errFrameCRC, typ)
	}
	*f = frame{typ: typ}
	f.parse(payload)
	f.body = payload[prefixBytes[typ]:]
	if flags&flagS2 != 0 {
		f.body, err = fr.unpack(f.body)
	}
	return err
}

// payload reads size bytes. Compressed payloads and requests are read into reused buffers. The handler owns any other
// payload, although small ones share an allocation.
func (fr *frameReader) payload(size int, typ, flags uint8) ([]byte, error) {
	var b []byte
	switch {
	case flags&flagS2 != 0:
		fr.packed = slices.Grow(fr.packed[:0], size)
		b = fr.packed[:size]
	case size <= smallPayloadBytes:
		if len(fr.arena) < size {
			fr.arena = make([]byte, arenaBytes)
		}
		b, fr.arena = fr.arena[:size:size], fr.arena[size:]
	case typ == typeRequest && fr.request != nil && size <= maxReusedBytes:
		*fr.request = slices.Grow((*fr.request)[:0], size)[:size]
		b = *fr.request
	default:
		b = make([]byte, size)
	}
	if _, err := io.ReadFull(fr.r, b); err != nil {
		if err == io.EOF {
			err = io.ErrUnexpectedEOF
		}
		return nil, err
	}
	return b, nil
}

func (fr *frameReader) unpack(b []byte) ([]byte, error) {
	n, err := s2.DecodedLen(b)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errFrameS2, err)
	}
	if n > fr.max {
		return nil, fmt.Errorf("%w: %d bytes decompressed, limit %d", errFrameLarge, n, fr.max)
	}
	out, err := s2.Decode(make([]byte, n), b)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errFrameS2, err)
	}
	return out, nil
}

// appendError encodes an error for a statusError body.
func appendError(dst []byte, err *RemoteError) []byte {
	code := err.Code[:min(len(err.Code), MaxNameBytes)]
	dst = append(dst, byte(len(code)))
	return append(append(dst, code...), err.Text...)
}

// parseError is the inverse of appendError. Malformed input yields a CodeInternal error.
func parseError(b []byte) *RemoteError {
	if len(b) == 0 || len(b) < 1+int(b[0]) {
		return &RemoteError{Code: CodeInternal, Text: "malformed error response"}
	}
	n := 1 + int(b[0])
	return &RemoteError{Code: string(b[1:n]), Text: string(b[n:])}
}
