// Package registry presents agents together with their identities, following the agent registry
// specification of Works With Agents (CC BY 4.0).
//
// It has no storage of its own. An [api.Entry] combines an agent's manifest, key and permit. It has
// three capability lists: declared by the agent, currently available, and authorised by an admin
// (the permit). The permit limits every task assignment, whatever the manifest declares.
//
// # Versions of command agents
//
// "quorate agent run" derives the manifest's version from these parts of its command. Each is listed with the
// properties that count:
//   - The program: Name and content.
//   - A script or program in the arguments, also inside "sh -c": Content. It is recognized by its extension, by a #!
//     line or executable format, or as the operand of an interpreter.
//   - Any other argument, including a data file: Text.
//   - --source PATH: Content. Use it for prompts, configuration and imported modules. A directory counts without hidden
//     files, node_modules and __pycache__.
//   - --revision TEXT: Text. Use it for code that Quorate cannot see, such as a container image.
//
// If a file changes while the agent runs, the agent registers the new version within a second, and before it starts
// another task.
//
// The cluster stores only an HMAC of the command's digest, under a key that no API returns, so nobody can test guesses
// at a secret in the arguments.
package registry
