"""Short texts for each full-text analyzer, separated by bars."""

from typing import Final

__all__ = ["COMMON", "TEXTS"]

COMMON: Final = (
    "Linda Young|Lynda Young Foundation|The king of Spain|Crème brûlée|O'Neil's e-mail|"
    "ada@example.org|https://example.org/a|XL-500 v2.1|東京タワー|ภาษาไทย"
)
"""For the analyzers of no particular language."""

_PORTUGUESE: Final = (
    "São Paulo|informação pública|as informações|o dia|bons dias|bom coração|corações|papéis|"
    "papel|a história do Brasil|histórias|professora|professores|possível|ciência|avó e avô"
)
TEXTS: Final = {
    "arabic": "الكتاب الجديد|كتاب|والكتب|المدرسة|مدرسه|أحمد|احمد|مُحَمَّد|محمد|بالقاهرة|القاهرة|٢٠٢٤",
    "armenian": "քաղաք|քաղաքներ|քաղաքի կենտրոն|Երևան|գրքեր|գիրք",
    "basque": "etxea|etxeak|etxe berria|mendian|mendiak|Donostia",
    "brazilian": _PORTUGUESE,
    "catalan": "l'estació|estacions|la ciutat d'Olot|ciutats|col·lecció|França|història",
    "czech": "hrad|hradech|Pražský hrad|města|město|žena|ženami|Dvořák",
    "danish": "huset|husene|hus og have|København|bøger|bøgerne|århus",
    "dutch": "goede boeken|goed|boek|kinderen|kind|fietsen|fiets|België|jaren|jaar|één café|crème",
    "english": "running dogs|a dog runs|Ada’s engines|engine|cities|city|café|connects|connection",
    "finnish": "talo|talossa|talot ja kadut|Hämeenlinna|kirjasto|kirjastossa|yö",
    "french": "Hôtel de Genève|hôtels|l’école|écoles des élèves|élève|le théâtre|chevaux|cheval|"
    "actrice|acteurs|d'informations|information|française|français|été|qu'Hélène|Noël|nationale",
    "german": "Müller|Mueller|die Häuser|Haus am See|Straße|Strasse|natürlich|Bücher und Zeitungen|"
    "Buch|größte|groß|Köln|Quelle|Bauer|Café|Freundschaft",
    "greek": "Αθήνα|ΑΘΗΝΑ|της Αθήνας|άνθρωπος|άνθρωποι|βιβλίο|βιβλία|ίδιο|οδός",
    "hindi": "हिन्दी|हिंदी भाषा|किताबें|किताब|लड़का|लड़के|ज़मीन|जमीन|दिल्ली",
    "hungarian": "ház|házak|a házban|Győr|könyvek|könyv|városok",
    "indonesian": "membaca buku|dibaca|baca|makanan|makan|bukunya|perjalanan|jalan",
    "irish": "na nOileán|oileán|b'fhéidir|féidir|an t-uisce|uisce|Éire|leabhair",
    "italian": "italiano|gli italiani|l'università|dell’arte|coll'amico|amiche|amico|città|caffè|"
    "informazioni|informazione|Niccolò|la società per azioni",
    "lithuanian": "miestas|miestuose|knyga|knygos|Vilniaus gatvė|žmonės",
    "norwegian": "huset|husene|hus og hage|Tromsø|bøker|bøkene|Ålesund",
    "persian": "کتاب\u200cها|كتاب|ایران|ايران|خانه|دانشگاه تهران|۱۴۰۳",
    "portuguese": _PORTUGUESE,
    "romanian": "casa|casele|orașul|orașe|țară|România|cărți",
    "russian": "книга|книги|книгами|ёлка|елка|Москва и Петербург|в Москве|новый",
    "spanish": "García|Garcia López|la ciudad|ciudades|habitación|habitaciones|veces|vez|año|"
    "el niño y la niña|gobiernos|gobierno|México|inglés|ingleses|pingüino",
    "swedish": "bilen|bilarna|bil och båt|Göteborg|böcker|flickor|flicka|Malmö",
    "turkish": "İstanbul|İSTANBUL'un|Ankara’ya|Ankara|kitaplar|kitap|Işık|ışık|evlerde|Türkiye'de",
}
