package wal

import "slices"

// place is the location of an entry.
type place struct {
	seg *segment // nil if unknown
	at  uint32   // file offset
	n   uint32
	sum uint32 // CRC32C; only in memory
}

// run indexes a shard's consecutive entries, starting at first. During recovery it may have gaps,
// which moved entries fill later.
type run struct {
	first  uint64
	places []place
}

// last returns the index of the last entry, or first-1 if there is none.
func (r *run) last() uint64 { return r.first + uint64(len(r.places)) - 1 }

// put adds an entry or updates its location.
func (r *run) put(index uint64, p place) {
	switch {
	case len(r.places) == 0:
		r.first, r.places = index, append(r.places, place{})
	case index < r.first:
		r.places = append(make([]place, r.first-index, r.first-index+uint64(len(r.places))), r.places...)
		r.first = index
	case index > r.last():
		r.places = append(r.places, make([]place, index-r.last())...)
	}
	at := &r.places[index-r.first]
	at.drop()
	*at = p
	p.seg.live += p.size()
}

// complete reports whether the run has no gaps.
func (r *run) complete() bool {
	return !slices.ContainsFunc(r.places, func(p place) bool { return p.seg == nil })
}

// size returns the entry's encoded size, which is always positive.
func (p *place) size() int64 { return entryBytes + int64(p.n) }

func (p *place) drop() {
	if p.seg != nil {
		p.seg.live -= p.size()
	}
}

// cut drops the entries from index on.
func (r *run) cut(index uint64) {
	if len(r.places) == 0 || index > r.last() {
		return
	}
	keep := max(index, r.first) - r.first
	for i := range r.places[keep:] {
		r.places[keep:][i].drop()
	}
	clear(r.places[keep:])
	r.places = r.places[:keep]
}

// trim drops the entries up to index.
func (r *run) trim(index uint64) {
	if len(r.places) == 0 || index < r.first {
		return
	}
	n := min(index, r.last()) - r.first + 1
	for i := range r.places[:n] {
		r.places[i].drop()
	}
	if r.places = r.places[n:]; len(r.places) < cap(r.places)/4 {
		r.places = append(make([]place, 0, 2*len(r.places)), r.places...) // release the trimmed prefix
	}
	r.first += n
}
