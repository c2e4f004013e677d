// Package policy defines custom rules for intents. A program that embeds a node supplies its rules
// as a [Func].
package policy
