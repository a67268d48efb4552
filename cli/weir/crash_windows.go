package main

// abortOnCrash does nothing on Windows, because aborting could write a crash dump that holds keys.
func abortOnCrash() {}
