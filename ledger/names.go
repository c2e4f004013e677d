package ledger

// names interns strings to avoid allocations. It is a direct-mapped cache: on a collision, the
// newer string wins.
type names struct {
	slots   [1 << nameBits]string
	classes [1 << nameBits]*class
}

const nameBits = 10

// class holds the strings shared by all tasks with the same fleet and capability.
type class struct {
	fleet, action, target string
	capability            string
	text                  []byte // fleet and capability, encoded as in a record
}

func (n *names) intern(b []byte) string {
	if len(b) == 0 {
		return ""
	}
	s := &n.slots[hashBytes(0, b)>>(64-nameBits)]
	if *s != string(b) {
		*s = string(b)
	}
	return *s
}

func (n *names) class(fleet, action, target []byte) *class {
	h := hashBytes(hashBytes(hashBytes(0, fleet), action), target)
	c := &n.classes[h>>(64-nameBits)]
	if x := *c; x == nil || x.fleet != string(fleet) || x.action != string(action) || x.target != string(target) {
		x = &class{fleet: n.intern(fleet), action: n.intern(action), target: n.intern(target),
			capability: string(action) + ":" + string(target)}
		x.text = appendString(appendString(nil, x.fleet), x.capability)
		*c = x
	}
	return *c
}
