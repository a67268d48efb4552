// Package docs holds the manual, which begins at README.md. Its tests check the links of all pages in the repository.
package docs
