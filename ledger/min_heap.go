package ledger

// heapItem is an item of a [minHeap]. before must be a total order, so that the first item does not
// depend on the heap's history.
type heapItem[T any] interface {
	before(T) bool
	position() *int // 1 + the item's index; 0 if it is not in the heap
}

// minHeap is a binary heap that can remove any item. An item's order must not change while it is in the heap.
type minHeap[T heapItem[T]] []T

// set adds or removes an item, unless it is already in the wanted state.
func (h *minHeap[T]) set(x T, member bool) {
	at := *x.position() - 1
	switch {
	case member && at < 0:
		*h = append(*h, x)
		h.settle(len(*h)-1, x)
	case !member && at >= 0:
		end := len(*h) - 1
		last := (*h)[end]
		clear((*h)[end:])
		if *h = (*h)[:end]; at < end {
			h.settle(at, last)
		} else if end == 0 && cap(*h) > 8 {
			*h = nil
		}
		*x.position() = 0
	}
}

// settle stores x at the vacant index at, or above or below it as the order requires.
func (h *minHeap[T]) settle(at int, x T) {
	items := *h
	fill := func(from int) {
		items[at] = items[from]
		*items[at].position(), at = at+1, from
	}
	for at > 0 && x.before(items[(at-1)/2]) {
		fill((at - 1) / 2)
	}
	for child := 2*at + 1; child < len(items); child = 2*at + 1 {
		if child+1 < len(items) && items[child+1].before(items[child]) {
			child++
		}
		if !items[child].before(x) {
			break
		}
		fill(child)
	}
	items[at], *x.position() = x, at+1
}
