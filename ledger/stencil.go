package ledger

import "crypto/sha256"

// Stencil is a template for Submits that differ only in ID, key and input, as is typical within a
// batch. It encodes the shared fields once.
type Stencil struct {
	front, afterKey, back []byte // the encoded spec before the key, between key and input, and after the input
	hashInput             []byte // input of RequestHash; starts with the shared prefix
	hashPrefixLen         int
	guarantee             Guarantee
}

// NewStencil returns a Stencil with the shared fields of c.
func NewStencil(c *Submit) *Stencil {
	s := &c.Spec
	x := &Stencil{front: s.appendFront(nil), back: s.appendBack(nil), guarantee: s.Guarantee}
	x.afterKey = s.appendMiddle(appendString(nil, s.SubmittedBy))
	x.hashInput = s.appendMiddle(append(append(x.hashInput, x.front...), 0, 0)) // RequestHash leaves out key and submitter
	x.hashPrefixLen = len(x.hashInput)
	return x
}

// Seal is like [Submit.Seal] for the given ID, key and input. It also computes the RequestHash.
func (x *Stencil) Seal(dst []byte, id TaskID, key string, input []byte) (Sealed, []byte) {
	x.hashInput = append(appendBytes(x.hashInput[:x.hashPrefixLen], input), x.back...)
	hash := sha256.Sum256(x.hashInput)
	at := len(dst)
	dst = append(append(appendHead(dst, kindSubmit), id[:]...), hash[:]...)
	dst = append(appendString(append(dst, x.front...), key), x.afterKey...)
	dst = append(appendBytes(dst, input), x.back...)
	return Sealed{b: dst[at:len(dst):len(dst)], async: x.guarantee == BestEffort && key == ""}, dst
}
