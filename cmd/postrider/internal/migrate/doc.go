// Package migrate creates, upgrades and removes Postrider's own tables for the command.
//
// [schema.Up] applies the numbered migrations. This package adds the steps that have no number,
// such as lost seed rows, the triggers, a hub and a publication, and holds the migration lock
// across all of them. It also lists the migrations, and undoes them.
//
// Tables that another tool has created have no record of migrations. Status reads the catalog for
// them, and Up starts a record only if it has to upgrade them.
package migrate
