// Package wwa implements the Works With Agents (WWA) specifications (CC BY 4.0). WWA clients use
// the base URL http://NODE/wwa.
//
// [Table] returns one operation per specified path. Unknown request fields are ignored. Responses
// have the specified shape plus some Quorate fields. The package is stateless and uses the same
// operations as the native API. [Callers] translates the identity headers of WWA clients.
//
// Where the specifications and the published clients disagree, the package follows the clients.
package wwa
