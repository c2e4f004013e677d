package wire

// Interner interns strings to avoid allocations. It is a direct-mapped cache: on a collision, the newer string wins.
type Interner struct{ slots [1 << internBits]string }

const internBits = 10

// Intern returns b as a string.
func (n *Interner) Intern(b []byte) string {
	if len(b) == 0 {
		return ""
	}
	s := &n.slots[HashBytes(0, b)>>(64-internBits)]
	if *s != string(b) {
		*s = string(b)
	}
	return *s
}
