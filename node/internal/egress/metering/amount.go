package metering

import "math/bits"

// Limits on one call. Larger values are capped, so that sums cannot overflow.
const (
	maxTokens = 1_000_000_000_000
	maxNano   = 1_000_000_000_000_000 // a million currency units
)

// amount is an exact 128-bit sum of tokens times rates, in millionths of a nano unit.
type amount struct{ hi, lo uint64 }

func (a *amount) add(tokens uint64, r Rate) {
	hi, lo := bits.Mul64(tokens, uint64(r))
	var carry uint64
	a.lo, carry = bits.Add64(a.lo, lo, 0)
	a.hi = min(a.hi+hi+carry, 1<<60)
}

// nano rounds the sum half up to billionths of a currency unit. Only a sum of zero is free.
func (a amount) nano() uint64 {
	const million = 1_000_000
	if a == (amount{}) {
		return 0
	}
	if a.add(1, million/2); a.hi >= million {
		return maxNano
	}
	n, _ := bits.Div64(a.hi, a.lo, million)
	return min(max(n, 1), maxNano)
}
