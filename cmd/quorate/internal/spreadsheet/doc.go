// Package spreadsheet writes CSV in which user text stays text when a spreadsheet opens it.
package spreadsheet
