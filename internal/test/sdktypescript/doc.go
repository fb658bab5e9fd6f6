// Package sdktypescript tests the TypeScript library in sdk/typescript. It starts the
// databases and runs the library's Vitest suite against them. It also installs the npm
// tarballs into an empty project, and uses them there.
package sdktypescript
