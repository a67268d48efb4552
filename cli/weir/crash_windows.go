package main

// abortOnCrash changes nothing: a crash dump would hold keys.
func abortOnCrash() {}
