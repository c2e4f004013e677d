// Package rules decides whether a task is allowed, which guarantee level it needs and how many
// people must approve it.
//
// [Rules] consults the embedding program's policy and the rule packs bound to the task's fleet. It
// stores the packs, and records their decisions before those take effect. Package compliance parses
// and evaluates the packs.
//
// This package never starts or finishes a task itself.
package rules
