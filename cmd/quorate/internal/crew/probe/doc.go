// Package probe checks that a test command tests its worktree, and not the user's checkout.
//
// An editable install, a search path or a link can lead the tests to the checkout's code. Every change then
// passes. The probe never writes to the checkout, and has three kinds of evidence:
//
//   - A route is a path into the checkout in the commands, the environment, a Python installation or a link.
//     The tests need not use it.
//   - A read is a file of the checkout that was opened while the tests ran. Only Linux reports reads, and
//     not by whom. They count if they repeat in a second run, and stop when the tests do.
//   - The tests pass although the worktree's copies of some files are broken. They may just not cover them.
//
// None is proof alone, so a leak takes two that agree on the files. Every tracked file with a read is a
// suspect, whatever its name. Names only select the source files that are broken without a read: broken tests
// and configuration would fail the command wherever the code comes from.
//
// Python also reports its imports, which reveal an installed copy; see python.go.
//
// Without a suspicion, the probe costs one run of the tests, with every source file broken.
package probe
