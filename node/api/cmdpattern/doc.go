// Package cmdpattern defines the patterns that classify shell commands. Nodes validate them in rule packs, and
// the coding agent hook matches them.
//
// A pattern is a list of terms separated by spaces. The first term matches the program. A term that starts with a
// dash matches an option, and NAME=VALUE matches an assignment, both in any position. The other terms match the
// operands in order, and "..." skips any number of them. Within a term, | separates alternatives, * is a wildcard
// and ! excludes an alternative. A term that has only exclusions requires that no argument matches them.
//
// Doubt favours the effect: a word after an option is tried both as its value and as an operand, but an exemption
// must account for every operand.
//
// # Patterns in rule packs
//
//   - A command may have more operands than its pattern. An exemption must match all of them, so "make
//     deploy-docs" does not exempt "make deploy-docs deploy". End it with "..." to allow more.
//   - A pack's pattern adds its verb to the built-in one. To replace a built-in verb, also exempt that
//     verb.
//   - Exemptions apply to the patterns of all of the fleet's packs. They never apply to commands for
//     people, or to reserved files.
//   - To match a command despite --dry-run, name that option in the pattern.
package cmdpattern
