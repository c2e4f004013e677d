// Package regex matches user-written regular expressions within a budget of steps.
//
// It accepts the syntax of package regexp, and the parts of ECMAScript's that JSON Schemas use: lookahead,
// lookbehind, and \u and \c escapes. Package regexp bounds a match only by the size of the pattern times that
// of the text, which is far above the work of an ordinary match. This package counts the work that it does, so
// the same pattern and text exceed a budget on every node or on none.
package regex
