package testseed

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
)

// Variable is the environment variable that holds the seed.
const Variable = "QUORATE_TEST_SEED"

// Value returns the seed. It panics if [Variable] is set but is not a number.
func Value() uint64 {
	seed, err := strconv.ParseUint(cmp.Or(os.Getenv(Variable), "0"), 10, 64)
	if err != nil {
		panic(fmt.Sprintf("%s must be an unsigned integer: %v", Variable, err))
	}
	return seed
}

// Rand returns a generator that depends on the seed and on both arguments, which are those of [rand.NewPCG].
func Rand(a, b uint64) *rand.Rand { return rand.New(rand.NewPCG(a, b+Value())) }
