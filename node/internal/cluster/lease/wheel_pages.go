package lease

import "cmp"

// A list link takes 16 bytes for each slot of a backlog. Beyond the first linkedSlots, a slot therefore has only a due
// time of 5 bytes, and each page of slots shares one link. When that link fires, the wheel scans the page.
//
// Invariant: if a page has an armed slot, its link is armed, and is due no later than that slot.

const (
	linkedSlots = 4096
	pageSlots   = 256
	maxPageTick = 1<<40 - 1 // after the year 4000; later timers fire then
)

// timerPage holds the due ticks of adjacent slots; 0 means not armed.
type timerPage struct {
	low  [pageSlots]uint32
	high [pageSlots]uint8
}

func (p *timerPage) tick(k uint32) int64 { return int64(p.high[k])<<32 | int64(p.low[k]) }

func (p *timerPage) setTick(k uint32, tick int64) {
	p.low[k] = uint32(tick)
	p.high[k] = uint8(tick >> 32)
}

func (w *wheel) linkedSlots() uint32 { return cmp.Or(w.fewLinks, linkedSlots) }

// pageOf returns the page of a slot, and its position there.
func (w *wheel) pageOf(slot uint32) (page, k uint32) {
	return (slot - w.linkedSlots()) / pageSlots, (slot - w.linkedSlots()) % pageSlots
}

func (w *wheel) armPaged(slot uint32, tick int64) {
	page, k := w.pageOf(slot)
	for int(page) >= len(w.pages) {
		w.pages = append(w.pages, nil)
	}
	if w.pages[page] == nil {
		w.pages[page] = new(timerPage)
	}
	tick = min(tick, maxPageTick)
	w.pages[page].setTick(k, tick)
	if link := w.linkedSlots() + page; !w.linked(link) || tick < w.links[link].tick() {
		w.unlink(link)
		w.insert(link, tick)
	}
}

// disarmPaged reports whether the slot was armed. The page's link stays armed.
func (w *wheel) disarmPaged(slot uint32) bool {
	page, k := w.pageOf(slot)
	if int(page) >= len(w.pages) || w.pages[page] == nil || w.pages[page].tick(k) == 0 {
		return false
	}
	w.pages[page].setTick(k, 0)
	return true
}

// firePage disarms the due slots of a page whose link has fired, and appends them to fired. It arms the link for the
// remaining slots, or frees the page if there are none.
func (w *wheel) firePage(page uint32, fired []uint32) []uint32 {
	p := w.pages[page]
	var next int64
	for k := range uint32(pageSlots) {
		if tick := p.tick(k); tick > w.at {
			next = Earlier(next, tick)
		} else if tick != 0 {
			p.setTick(k, 0)
			fired = append(fired, w.linkedSlots()+page*pageSlots+k)
		}
	}
	if next == 0 {
		w.pages[page] = nil
	} else {
		w.insert(w.linkedSlots()+page, next)
	}
	return fired
}
