// Package ledger records which event each row number of an adopted table was last given to.
//
// A table without event ids names its events by their row numbers, and a TRUNCATE, a swap or a
// restore hands those numbers out again. An event is therefore named by its number and an epoch.
// The epoch is the row's time of creation in microseconds, or the lowest epoch that the number has
// not had, if that is higher. A restore takes the ledger back too, but a row keeps its time, and
// so its name. A relay records the epoch before it publishes the event, with the evidence by which
// it recognizes the row later, so a time that an update changes renames no replay. [Namer] applies
// the ledger to the rows of a table.
//
// Entries are stored in pages of consecutive numbers. Pages of old rows that have left the table
// are replaced by one range. A fetch changes the ledger by compare-and-swap. A settlement changes
// it in the transaction that ends the rows. Both changes together cost two to five statements for each
// batch.
//
// The pages are rows of the table PREFIX_progress. If the ids are consecutive, they take 10 to 25 bytes
// for each event.
package ledger
