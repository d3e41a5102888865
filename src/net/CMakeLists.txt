add_subdirectory(http)
add_subdirectory(auth)
add_subdirectory(peer)
add_subdirectory(s3)
