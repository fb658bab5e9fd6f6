from delivery import deliver, write
from jwcrypto import jwk
from sealed import seal, unseal

secrets = jwk.JWKSet()
for kid in "old", "new":
    secret = jwk.JWK.generate(kty="oct", size=256, kid=kid)
    secrets.add(secret)
    write(seal("17", f"card {kid}".encode(), secret))
print(deliver(2, lambda event: unseal(event.payload, secrets)))
