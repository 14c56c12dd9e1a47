"""Valid names of znodes in many scripts. Python calls none of them printable, except the last three."""

NAMES = (
    "price\u00a0list",
    "\u5728\u5eab\u3000\u4e00\u89a7",  # Japanese, with a wide space
    "\u0645\u06cc\u200c\u062e\u0648\u0627\u0647\u0645",  # Persian, with a non-joiner
    "\u0915\u094d\u200d\u0937",  # Devanagari, with a joiner
    "\u0e44\u0e17\u0e22\u200b\u0e44\u0e1b",  # Thai, with a zero-width space
    "\u05e9\u05dc\u05d5\u05dd\u200f",  # Hebrew, with a direction mark
    "\u182e\u180e\u1820",  # Mongolian, with a vowel separator
    "Stra\u00ad\u00dfe\u202f",
    "\ufeff\u202etxt\u2066",
    "line\u2028paragraph\u2029",
    "unassigned\u0378\ufdd0",
    "e\u0301\u00e9\u0416",
    "price\\xa0list\\",
    ' it\'s $(a) "*" ',
)
