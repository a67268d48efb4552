package seal

// DockerConfig is the id of the secret that holds Docker's config.json. Workers use its credentials
// to pull base images, to push, and for caches.
const DockerConfig = "docker-config"
