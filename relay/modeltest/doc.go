// Package modeltest holds random histories of the whole engine, with writers,
// refusals, outages, lost replies, and relays that come, go, stall and die,
// against a small model of what must come of them. It is tests only: model_test.go
// states the rules, world_test.go plays a history in virtual time, check_test.go
// draws it, mariadb_test.go puts a real server under it.
//
// The receiver files draw destinations that half work. receiver_rules_test.go states their rules.
// The fleet files draw relays that differ, and rollouts. fleet_rules_test.go states their rules.
// The branches files draw routes with branches, and changes of them. branches_test.go states their rules.
// operator_test.go plays the operator who follows what "status" prints about them.
// bad_rollout_test.go draws relays with a wrong configuration, and states its own rules.
package modeltest
