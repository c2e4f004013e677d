// Command mutants measures the chaos tests by mutation testing. It plants small faults in the product, one at a time,
// and reports which check finds each, and after how much CPU time. It fails if a mutant survives three minutes.
//
//	make mutants
//	make mutants RUN=lease- SEED=20
//
// # Checks
//
// Only the general workloads of node/internal/nodetest count, and no test that was written for one fault. They are the
// cluster, lease and site simulations, and `quorate chaos run` in virtual time. The first word of a mutant's name
// selects those that reach its code. Each check gets consecutive seeds, because some workloads run only with odd or only
// with even ones. A failure counts only if the same check passes with the same seed without a mutant. Seeds do not fix
// the interleaving, so the times vary. The logs of failures stay in bin/mutants. A hang is no find: if a watchdog ends a
// test, the mutant's result is an error.
//
// # Add a mutant
//
// Put the fault behind a switch, such as `if verified || mutant("effect-unverified")`. Save one sentence, an empty line
// and the output of `git diff -U1` as testdata/effect-unverified.patch, and revert the source.
//
// The command applies all patches to copies of their files, adds the function mutant to their packages, and builds one
// binary with go's -overlay flag. Patches must therefore not overlap. A unit test checks that they still apply.
package main
