package route

import "encoding/binary"

// Reader reads length-prefixed fields. After a decoding error, Bad is true and all reads return zero
// values.
type Reader struct {
	b   []byte
	bad bool
}

// Uvarint reads a number.
func (f *Reader) Uvarint() uint64 {
	v, n := binary.Uvarint(f.b)
	if n <= 0 {
		f.bad, f.b = true, nil
		return 0
	}
	f.b = f.b[n:]
	return v
}

func (f *Reader) byte() byte {
	if len(f.b) == 0 {
		f.bad = true
		return 0
	}
	c := f.b[0]
	f.b = f.b[1:]
	return c
}

// Bytes reads a length and that many bytes, without copying them.
func (f *Reader) Bytes() []byte {
	n := f.Uvarint()
	if n > uint64(len(f.b)) {
		f.bad, f.b = true, nil
		return nil
	}
	b := f.b[:n:n]
	f.b = f.b[n:]
	return b
}

// NewReader returns a Reader of b.
func NewReader(b []byte) Reader { return Reader{b: b} }

// Rest returns the unread bytes.
func (f *Reader) Rest() []byte { return f.b }

// Bad reports whether a read has failed.
func (f *Reader) Bad() bool { return f.bad }
