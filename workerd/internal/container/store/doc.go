// Package store is the folder for the implementations of container.Store, which keep the file trees of
// images and steps.
//
// Its packages may import package container, and the folders of workerd/internal that container may import.
// They know nothing of the engine that uses them.
package store
