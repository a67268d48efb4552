// Package testsupport is the folder for the worker's test support that tests outside workerd use too:
// engines, images and registries, and the worker's code for directories without a worker.
//
// Only tests import its packages. They may import all of workerd.
package testsupport
