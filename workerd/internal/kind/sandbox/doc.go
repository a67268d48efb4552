// Package sandbox runs command jobs in containers, each on a base image that the job chooses,
// with the checkout mounted.
//
// A job leaves no processes and no files. It sees the machine's network only if it asks for that,
// gets no more resources than the worker's limits, and cannot use images from local files. Its
// services are further containers in its private network, and end with it.
package sandbox
