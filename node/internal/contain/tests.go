package contain

// A contained panic is still a bug, but a retry or a restarted loop can hide it from a test's assertions. In this
// module's test binaries it therefore ends the process, unless the test has planted it.

import (
	"fmt"
	"os"
	"runtime/debug"
	"strings"
	"sync/atomic"
)

// expecting counts the running tests that have called Expect.
var expecting atomic.Int32

// Expect allows contained panics until a test ends. The test must not be parallel.
func Expect(t interface{ Cleanup(func()) }) {
	expecting.Add(1)
	t.Cleanup(func() { expecting.Add(-1) })
}

// failTest ends a test binary of this module. It does nothing in other programs, or in their tests.
func failTest(site string, c *captured) {
	info, ok := debug.ReadBuildInfo()
	ownTest := ok && strings.HasPrefix(info.Path, "github.com/quorate/quorate/") && strings.HasSuffix(info.Path, ".test")
	if !ownTest || expecting.Load() > 0 {
		return
	}
	fmt.Fprintf(os.Stderr, "contained a panic in %s; a test that plants one calls contain.Expect\n", site)
	go func() { panic(c) }() // no caller can recover it there
	select {}
}
