package lease

import (
	"encoding/binary"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
)

// The ledger already keeps a stub of each waiting task, and a packed slot would more than double that memory. But
// adjacent slots of a backlog differ in little more than the random part of their IDs. Beyond the first plainSlots, a
// chunk therefore has one template for each shared brief, and stores only the byte positions (columns) at which any
// slot differs from its template. A slot then takes about 18 bytes, and is still read and written in place. Invariants:
//
//   - A slot equals its template in every byte that is not a column.
//   - Columns are only added, so a chunk is rewritten at most once for each byte of a slotImage.
//   - A template does not change while a slot uses it.

// slotImage encodes the fields of a packedSlot that compress well.
type slotImage [36]byte

// idRandom is the offset of the random part of a task ID.
const idRandom = 8

func (p *packedSlot) image() (shared *task.Brief, m slotImage) {
	shared, times := p.brief.Parts()
	copy(m[:8], p.brief.ID[:idRandom])
	copy(m[8:24], times[:])
	binary.LittleEndian.PutUint32(m[24:], p.queued)
	binary.LittleEndian.PutUint32(m[28:], p.gen)
	binary.LittleEndian.PutUint16(m[32:], p.classes)
	m[34] = p.raised
	if p.old {
		m[35] = 1
	}
	return shared, m
}

func (p *packedSlot) setImage(shared *task.Brief, m *slotImage) {
	copy(p.brief.ID[:idRandom], m[:8])
	p.brief.SetParts(shared, [16]byte(m[8:24]))
	p.queued = binary.LittleEndian.Uint32(m[24:])
	p.gen = binary.LittleEndian.Uint32(m[28:])
	p.classes = binary.LittleEndian.Uint16(m[32:])
	p.raised = m[34]
	p.old = m[35] != 0
}

type slotTemplate struct {
	shared *task.Brief
	image  slotImage
	users  uint8 // slots; 0: the template is free
}

// slotKey holds the fields that do not compress. They suffice to follow a chain of the index.
type slotKey struct {
	random [len(ledger.TaskID{}) - idRandom]byte
	next   uint32
}

// compressedChunk holds packedChunk slots.
type compressedChunk struct {
	keys      *[packedChunk]slotKey
	templates []slotTemplate
	columns   []uint8 // offsets in a slotImage
	rows      []byte  // for each slot, the index of its template and then its columns
}

// newCompressedChunk returns a chunk of zero slots.
func newCompressedChunk() compressedChunk {
	return compressedChunk{keys: new([packedChunk]slotKey), templates: []slotTemplate{{users: packedChunk}}, rows: make([]byte, packedChunk)}
}

func (c *compressedChunk) row(k uint32) []byte {
	size := 1 + len(c.columns)
	return c.rows[int(k)*size:][:size]
}

func (c *compressedChunk) shared(k uint32) *task.Brief { return c.templates[c.row(k)[0]].shared }

func (c *compressedChunk) get(k uint32) (p packedSlot) {
	row := c.row(k)
	t := &c.templates[row[0]]
	image := t.image
	for n, offset := range c.columns {
		image[offset] = row[1+n]
	}
	p.setImage(t.shared, &image)
	copy(p.brief.ID[idRandom:], c.keys[k].random[:])
	p.next = c.keys[k].next
	return p
}

func (c *compressedChunk) set(k uint32, p *packedSlot) {
	shared, image := p.image()
	c.releaseTemplate(c.row(k)[0])
	template := c.useTemplate(shared, &image)
	stored := c.templates[template].image
	for _, offset := range c.columns {
		stored[offset] = image[offset]
	}
	if stored != image {
		c.addColumns(&stored, &image)
	}
	row := c.row(k)
	row[0] = template
	for n, offset := range c.columns {
		row[1+n] = image[offset]
	}
	copy(c.keys[k].random[:], p.brief.ID[idRandom:])
	c.keys[k].next = p.next
}

func (c *compressedChunk) releaseTemplate(template uint8) {
	t := &c.templates[template]
	t.users--
	if t.users == 0 {
		t.shared = nil // lets the brief be collected
	}
}

// useTemplate returns the index of the template for a shared brief. If there is none, it creates one from image.
func (c *compressedChunk) useTemplate(shared *task.Brief, image *slotImage) uint8 {
	free := len(c.templates)
	for n := range c.templates {
		if t := &c.templates[n]; t.users == 0 {
			free = n
		} else if t.shared == shared {
			t.users++
			return uint8(n)
		}
	}
	if free == len(c.templates) {
		c.templates = append(c.templates, slotTemplate{})
	}
	c.templates[free] = slotTemplate{shared, *image, 1}
	return uint8(free)
}

// addColumns adds a column for each byte in which two images differ.
func (c *compressedChunk) addColumns(a, b *slotImage) {
	before := len(c.columns)
	for offset := range a {
		if a[offset] != b[offset] {
			c.columns = append(c.columns, uint8(offset))
		}
	}
	rows := make([]byte, 0, packedChunk*(1+len(c.columns)))
	for row := range slices.Chunk(c.rows, 1+before) {
		rows = append(rows, row...)
		for _, offset := range c.columns[before:] {
			rows = append(rows, c.templates[row[0]].image[offset])
		}
	}
	c.rows = rows
}
