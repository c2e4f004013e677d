//go:build integration

package nodetest_test

import (
	"fmt"
	"maps"
	"slices"

	"github.com/quorate/quorate/node/internal/nodetest"
)

// printChecks prints how often each rule was checked, by full name. simulate.sh sums these lines over its seeds.
func printChecks(counts map[string]int) {
	for _, rule := range slices.Sorted(maps.Keys(counts)) {
		fmt.Printf("checked %s %d\n", rule, counts[rule])
	}
}

func printDiskChecks(c *nodetest.Cluster) { printChecks(c.DurabilityChecks()) }
