// Package repo_test checks the repository as a whole: its imports and layers, its style, and its manual.
package repo_test

// Each test begins with t.Chdir(top), and names files by their paths from there. The test cache does
// not notice a change of directory in TestMain, and would then miss changes of those files.
const top = "../.."
