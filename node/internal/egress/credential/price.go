package credential

import (
	"strconv"
	"strings"

	"github.com/quorate/quorate/node/internal/pattern"
)

// price is a model's cost per token, in billionths of a currency unit.
type price struct {
	model                    string // pattern
	in, out, cached, written uint64
}

// maxPrice is the highest accepted price per million tokens.
const maxPrice = 1e5

// parsePrice parses MODEL=IN/OUT[/CACHE_READ[/CACHE_WRITE]]. Prices are per million tokens. The
// cache prices default to IN.
func parsePrice(s string) (p price, ok bool) {
	model, list, ok := strings.Cut(s, "=")
	parts := strings.Split(list, "/")
	if !ok || model == "" || len(parts) < 2 || len(parts) > 4 {
		return p, false
	}
	var of [4]uint64
	for i, part := range parts {
		f, err := strconv.ParseFloat(part, 64)
		if err != nil || !(f >= 0 && f <= maxPrice) {
			return p, false
		}
		of[i] = uint64(f*1000 + 0.5)
	}
	for i := len(parts); i < len(of); i++ {
		of[i] = of[0]
	}
	return price{model, of[0], of[1], of[2], of[3]}, true
}

// Cost returns the cost of the tokens in billionths of a currency unit, using the first price that
// matches model.
func (o *Parsed) Cost(model string, in, out, cached, written uint64) uint64 {
	for _, p := range o.prices {
		if pattern.Match(p.model, model) {
			return in*p.in + out*p.out + cached*p.cached + written*p.written
		}
	}
	return 0
}
