package ledger

import "fmt"

// Limits on the price tables of credentials, since Format3.
const (
	MaxPriceTableBytes      = 1 << 20
	MaxPriceTableTotalBytes = 8 << 20 // per cluster
)

// appendPricing appends the fields that Format3 added. It appends nothing if they are empty, so that
// such a credential keeps its earlier encoding. They must be the end of a command or row.
func (x *Credential) appendPricing(dst []byte) []byte {
	if x.Preset == "" && x.PriceTable == "" {
		return dst
	}
	return appendString(appendString(dst, x.Preset), x.PriceTable)
}

func (x *Credential) readPricing(r *reader) {
	if r.at == len(r.b) {
		return
	}
	if x.Preset, x.PriceTable = r.string(), r.string(); x.Preset == "" && x.PriceTable == "" {
		r.fail("empty price settings")
	}
}

// badPricing returns why the price settings of x cannot be stored, or "".
func (c *Control) badPricing(x *Credential) string {
	if len(x.Preset) > maxNameBytes || len(x.PriceTable) > MaxPriceTableBytes {
		return fmt.Sprintf("the preset name is too long, or the price table exceeds %d bytes", MaxPriceTableBytes)
	}
	total := len(x.PriceTable)
	for _, other := range c.credentials.rows {
		if other.Name != x.Name {
			total += len(other.PriceTable)
		}
	}
	if total > MaxPriceTableTotalBytes {
		return fmt.Sprintf("the price tables of all credentials would exceed %d bytes; keep only the models that you use", MaxPriceTableTotalBytes)
	}
	return ""
}
