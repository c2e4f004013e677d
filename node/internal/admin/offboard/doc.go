// Package offboard lists stored objects by owner, and transfers or deletes those that a person or a fleet leaves behind.
//
// It deletes an object through the operation of its kind, so the same access rules and audit records apply. Every request
// is safe to repeat, and a repeat finishes the work of one that failed.
package offboard
