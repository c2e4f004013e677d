package sched

import "sync/atomic"

const (
	wordBits  = 64
	pageWords = 64
	pageBits  = pageWords * wordBits
)

// bitmap is a growable set of small integers. Pages are never moved or freed, so set and clear are
// lock-free. Only grow requires the scheduler's lock.
type bitmap struct {
	// sum is an upper bound on the number of set bits. It makes the emptiness check a single load.
	sum   atomic.Int64
	pages atomic.Pointer[[]*bitPage]
}

type bitPage struct {
	// count is an upper bound on the number of set bits. It is incremented before a bit is set and
	// decremented after one is cleared, so 0 proves that the page is empty. A summary bit would
	// not: clearing it could race with a setter that saw it set.
	count atomic.Int64
	_     [cacheLine - 8]byte
	words [pageWords]atomic.Uint64
}

// grow extends the set to hold values below n. The caller must hold the scheduler's lock.
func (m *bitmap) grow(n int) {
	var old []*bitPage
	if p := m.pages.Load(); p != nil {
		old = *p
	}
	want := (n + pageBits - 1) / pageBits
	if want <= len(old) {
		return
	}
	pages := make([]*bitPage, want)
	for i := copy(pages, old); i < want; i++ {
		pages[i] = &bitPage{}
	}
	m.pages.Store(&pages)
}

func (m *bitmap) all() []*bitPage {
	if p := m.pages.Load(); p != nil {
		return *p
	}
	return nil
}

// has reports whether i is in the set. It returns false beyond the last page.
func (m *bitmap) has(i uint32) bool {
	pages := m.all()
	return int(i/pageBits) < len(pages) && pages[i/pageBits].word(i).Load()&bit(i) != 0
}

// set adds i, which must be below the size passed to grow.
func (m *bitmap) set(i uint32) {
	p := m.all()[i/pageBits]
	m.sum.Add(1)
	p.count.Add(1)
	if p.word(i).Or(bit(i))&bit(i) != 0 {
		p.count.Add(-1)
		m.sum.Add(-1)
	}
}

// clear removes i and reports whether this call removed it. At most one concurrent caller gets
// true.
func (m *bitmap) clear(i uint32) bool {
	pages := m.all()
	if int(i/pageBits) >= len(pages) {
		return false
	}
	p := pages[i/pageBits]
	if p.word(i).Load()&bit(i) == 0 || p.word(i).And(^bit(i))&bit(i) == 0 {
		return false
	}
	p.count.Add(-1)
	m.sum.Add(-1)
	return true
}

func (m *bitmap) empty() bool { return m.sum.Load() == 0 }

// mask is the set of classes that a worker can run. The first nearBits classes are stored inline to
// avoid a cache miss.
type mask struct {
	near [nearWords]atomic.Uint64
	far  bitmap // classes from nearBits up
}

const (
	nearWords = 8
	nearBits  = nearWords * wordBits
)

// grow extends the mask to hold values below n. The caller must hold the scheduler's lock.
func (m *mask) grow(n int) {
	if n > nearBits {
		m.far.grow(n)
	}
}

func (m *mask) set(i uint32) {
	if i < nearBits {
		m.near[i/wordBits].Or(bit(i))
	} else {
		m.far.set(i)
	}
}

func (m *mask) clear(i uint32) {
	if i < nearBits {
		m.near[i/wordBits].And(^bit(i))
	} else {
		m.far.clear(i)
	}
}

// word returns the k-th 64-bit word of the mask.
func (m *mask) word(k int) uint64 {
	if k < nearWords {
		return m.near[k].Load()
	}
	if pages := m.far.all(); k/pageWords < len(pages) {
		return pages[k/pageWords].words[k%pageWords].Load()
	}
	return 0
}

// scores stores worker ranks contiguously by worker index. Reading them from the workers would cost
// two cache misses each. Pages are never moved or freed, so a worker can keep a pointer to its
// cell.
type scores struct {
	pages atomic.Pointer[[]*scorePage]
}

type scorePage [pageBits]atomic.Int64

// cell returns a worker's score cell, allocating it if needed. The caller must hold the scheduler's
// lock.
func (x *scores) cell(i uint32) *atomic.Int64 {
	var pages []*scorePage
	if p := x.pages.Load(); p != nil {
		pages = *p
	}
	if k := int(i / pageBits); k >= len(pages) {
		more := make([]*scorePage, k+1)
		for j := copy(more, pages); j <= k; j++ {
			more[j] = new(scorePage)
		}
		pages = more
		x.pages.Store(&more)
	}
	return &pages[i/pageBits][i%pageBits]
}

func (p *bitPage) word(i uint32) *atomic.Uint64 { return &p.words[i/wordBits%pageWords] }

func bit(i uint32) uint64 { return 1 << (i % wordBits) }
