// Package causes examines a handler's error for packages client and durable. It finds the response or the connection
// fault behind the error, and leaves their classification to package outage. It also knows the codes of common clients.
package causes
