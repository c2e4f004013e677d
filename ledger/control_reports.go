package ledger

import "strings"

// kindReportIssued exists since format 3.
const kindReportIssued kind = 88

// ReportIssued records the digest of a compliance report that a node has generated. A signed checkpoint that
// covers the record then vouches for the whole report. Since format 3.
type ReportIssued struct {
	Digest [32]byte
	Fleet  string // empty if the report covers all fleets
	By     string // the caller
	Node   string // the node that generated it
}

func (*ReportIssued) kind() kind { return kindReportIssued }

// Append implements Command.
func (c *ReportIssued) Append(dst []byte) []byte {
	dst = append(appendHead(dst, kindReportIssued), c.Digest[:]...)
	return appendString(appendString(appendString(dst, c.Fleet), c.By), c.Node)
}

func (c *ReportIssued) read(r *reader) {
	r.fixed(c.Digest[:])
	c.Fleet, c.By, c.Node = r.string(), r.string(), r.string()
}

// reportIssued returns the record's sequence number in the outcome's Epoch.
func (c *Control) reportIssued(x *ReportIssued) Outcome {
	if x.Digest == [32]byte{} || max(len(x.Fleet), len(x.By), len(x.Node)) > maxNameBytes {
		return invalidf("a report requires a digest, and names must not exceed %d bytes", maxNameBytes)
	}
	c.record(Record{Verb: VerbReport, Actor: x.By, Fleet: x.Fleet, ResultDigest: x.Digest, Detail: x.Node})
	return Outcome{Epoch: c.journal.head.Seq}
}

// FleetResource is the resource kind of a fleet's record.
const FleetResource = "fleet"

// pinnedPacks returns the comma-separated packs that a fleet's record pins. Its audit record names them, so
// that the log alone shows which packs applied at any time.
func pinnedPacks(x *Resource) string {
	if x.Kind != FleetResource {
		return ""
	}
	var names []string
	for b := memberOf(x.JSON, `"pinned_packs"`); len(b) > 1; {
		b = skipSpace(b[1:]) // after the bracket or a comma
		n := jsonLength(b)
		name, ok := decodeString(b[:n])
		if !ok {
			break
		}
		names, b = append(names, name), skipSpace(b[n:])
	}
	return strings.Join(names, ",")
}

// gateScope returns the fleet and the capability that a gate applies to, for its audit records.
func gateScope(text []byte) (fleet, capability string) {
	fleet, _ = decodeString(memberOf(text, `"fleet_id"`))
	if capability, _ = decodeString(memberOf(text, `"capability"`)); capability == "" {
		capability = "*:*"
	}
	return fleet, capability
}
