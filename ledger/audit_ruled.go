package ledger

// Ruled records the rule packs' verdict on an intent in a task shard's audit log. The intent need
// not have become a task. Nodes also use Ruled to record the candidate agents for some leases;
// Packs then holds a name that no pack can have.
type Ruled struct {
	ID             TaskID // the intent's task ID, even if no task was created
	Fleet          string
	Capability     string
	Guarantee      Guarantee
	By             string // the caller
	Code           Code   // OK, or ComplianceRefused
	Packs          string // evaluated packs, as comma-separated id@version
	Detail         string
	Evidence       string // digests
	Regulations    []string
	Classification string
	RequestHash    [32]byte
	Provenance     []byte // of a refused intent; since format 4
}

func (*Ruled) kind() kind { return kindRuled }

// Append implements Command.
func (c *Ruled) Append(dst []byte) []byte {
	dst = append(appendHead(dst, kindRuled), c.ID[:]...)
	dst = appendString(appendString(dst, c.Fleet), c.Capability)
	dst = appendString(append(dst, uint8(c.Guarantee)), c.By)
	dst = appendString(append(dst, uint8(c.Code)), c.Packs)
	dst = appendString(appendString(dst, c.Detail), c.Evidence)
	dst = appendString(appendStrings(dst, c.Regulations), c.Classification)
	dst = append(dst, c.RequestHash[:]...)
	if len(c.Provenance) > 0 {
		dst = appendBytes(dst, c.Provenance)
	}
	return dst
}

func (c *Ruled) read(r *reader) {
	r.fixed(c.ID[:])
	c.Fleet, c.Capability = r.string(), r.string()
	c.Guarantee, c.By = Guarantee(r.u8()), r.string()
	c.Code, c.Packs = Code(r.u8()), r.string()
	c.Detail, c.Evidence = r.string(), r.string()
	c.Regulations, c.Classification = readStrings(r), r.string()
	r.fixed(c.RequestHash[:])
	if r.err == nil && len(r.rest()) > 0 {
		if c.Provenance = r.bytes(); len(c.Provenance) == 0 {
			r.fail("empty provenance")
		}
	}
}

func (t *Tasks) ruled(c *Ruled) Outcome {
	switch {
	case c.Code != OK && c.Code != ComplianceRefused:
		return Outcome{Code: Invalid, ID: c.ID, Detail: "the code is not a valid rule pack decision"}
	case c.Packs == "" || max(len(c.Fleet), len(c.By)) > maxNameBytes || len(c.Capability) > maxCapabilityBytes:
		return Outcome{Code: Invalid, ID: c.ID, Detail: "the rule pack is missing, or a name is too long"}
	}
	r := &Record{Index: t.index, TimeMillis: t.now, Task: c.ID, Guarantee: c.Guarantee, Code: c.Code, Verb: VerbCompliance,
		Fleet: c.Fleet, Capability: c.Capability, Actor: c.By, RequestDigest: c.RequestHash, Detail: c.Detail,
		Classification: c.Classification, Regulations: c.Regulations, Pack: c.Packs, Evidence: c.Evidence}
	p := DecodeProvenance(c.Provenance)
	r.Token, r.Provenance = p.Token, string(c.Provenance)
	if n := len(p.Ancestors); n > 0 {
		r.Parent = p.Ancestors[n-1]
	}
	t.journal.write(r)
	return Outcome{ID: c.ID}
}
